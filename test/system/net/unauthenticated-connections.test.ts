import { Socket } from "node:net";
import { equal } from "uvu/assert";
import { UnauthenticatedConnections } from "../../../src/system/net/unauthenticated-connections.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("unauthenticated connections");

function socketFrom(remoteAddress: string | undefined, remotePort?: number): Socket {
  return Object.defineProperties(new Socket(), {
    remoteAddress: { value: remoteAddress },
    remotePort: { value: remotePort },
  });
}

function setUp(maxConnections: number) {
  const clock = new VirtualClock(0);
  const connections = new UnauthenticatedConnections(clock, { maxConnections, timeoutMs: 10_000 });
  const add = (address: string | undefined, port?: number): Socket => {
    const socket = socketFrom(address, port);
    connections.add(socket);
    return socket;
  };
  return { clock, connections, add };
}

const closed = (sockets: readonly Socket[]): boolean[] => sockets.map(({ destroyed }) => destroyed);

test("a flood from one address or IPv6 subnet displaces only its own connections", () => {
  const { add } = setUp(3);
  const sockets = [add("192.0.2.1", 1), ...[1, 2, 3, 4].map((host) => add(`2001:db8::${host}`, 1))];
  equal(closed(sockets), [false, true, true, false, false]);
});

test("connections without an address are displaced oldest first", () => {
  const { add } = setUp(2);
  equal(closed([add(undefined), add(undefined), add(undefined)]), [true, false, false]);
});

test("a connection is closed unless it authenticates in time, and adding it again doesn't extend its time", async () => {
  const { clock, connections, add } = setUp(9);
  const sockets = [add("192.0.2.1", 1), add("192.0.2.1", 2)];
  // Stands in for the TLS socket that wraps the second one.
  connections.markAuthenticated(socketFrom("192.0.2.1", 2));
  await clock.advance("9s");
  add("192.0.2.1", 1);
  equal(closed(sockets), [false, false]);
  await clock.advance("2s");
  equal(closed(sockets), [true, false]);
});

test.run();
