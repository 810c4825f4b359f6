/** The TLS port that processes sharing a store use to reach each other. */

import type { AddressInfo } from "node:net";
import { is } from "uvu/assert";
import { dialSecure, listenSecure } from "../../src/ipc/secure-socket.ts";
import { systemClock } from "../../src/system/system.ts";
import { until } from "../support/deadline.ts";
import { openIdleSockets } from "../support/idle-sockets.ts";
import { suite } from "../support/suite.ts";

const test = suite("IPC over TLS");

test("connections that never finish the TLS handshake are limited, and don't displace one that has", async () => {
  const key = new Uint8Array(32);
  const server = await listenSecure({ host: "127.0.0.1", port: 0 }, key, (socket) => socket.write("hello\n"));
  const address = { host: "127.0.0.1", port: (server.address() as AddressInfo).port };
  const before = await dialSecure(address, key, systemClock(), 60_000);
  using idle = await openIdleSockets(address, 300);
  await until(() => idle.openCount() <= 256, "the oldest are closed");
  const after = await dialSecure(address, key, systemClock(), 60_000);
  is(before.socket.destroyed, false);
  for (const { socket } of [before, after]) socket.destroy();
  server.close();
});

test("keeps listening after repeated accept errors", async () => {
  const server = await listenSecure({ host: "127.0.0.1", port: 0 }, new Uint8Array(32), () => undefined);
  try {
    for (const code of ["ENFILE", "ENOBUFS"]) server.emit("error", new Error(`accept ${code}`));
    is(server.listening, true);
  } finally {
    server.close();
  }
});

test.run();
