/** Any local user can connect to the socket for supervised apps. */

import { once } from "node:events";
import { openSync } from "node:fs";
import { connect, Socket } from "node:net";
import { equal } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { AppChannel, type AppMessage, lacksSocketPassing } from "../../src/supervisor/app-channel.ts";
import { systemRandom } from "../../src/system/system.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("app channel");

const upLine = '{"kron":"up","key":"secret"}\n';

/** Opens a channel with one app, which responds to each message. */
function openChannel() {
  const clock = new VirtualClock();
  const keys: string[] = [];
  const messages: AppMessage[] = [];
  const channel = new AppChannel(clock, systemRandom(), (key) => {
    keys.push(key);
    if (key !== "secret") return undefined;

    return {
      accept: (peer) => ({
        message(message) {
          messages.push(message);
          peer.send({ kron: "drain" });
        },
        closed: () => undefined,
      }),
    };
  });

  const send = (bytes: string | Buffer): Socket => {
    const socket = connect(channel.path).on("error", () => undefined);
    socket.write(bytes);
    return socket.resume();
  };
  return { channel, clock, keys, messages, send, [Symbol.dispose]: () => channel.close() };
}

function whenClosed(socket: Socket): Promise<unknown> {
  return until(() => socket.destroyed, "the connection is closed");
}

test("closes a connection whose first line has no valid key, and only looks up strings", async () => {
  using rig = openChannel();
  const keys = [{ toString: 1 }, ["secret"], null, 1, undefined, "guess"];
  const lines = [...keys.map((key) => JSON.stringify({ kron: "up", key })), "null", "1", "{", ""];

  await Promise.all(lines.map((line) => whenClosed(rig.send(`${line}\n${upLine}`))));
  equal([rig.keys, rig.messages], [["guess"], []]);
});

test("closes a connection over an endless or invalid line, with or without a key", async () => {
  using rig = openChannel();
  const endless = "x".repeat(4_097);

  await Promise.all([endless, upLine + endless, `${upLine}{\n${upLine}`].map((text) => whenClosed(rig.send(text))));
  equal(rig.messages.length, 2);
});

test("loses no bytes, wherever the first messages are split", async () => {
  using rig = openChannel();
  const bind = { kron: "bind", binding: ["é.sock", -1, -1, 0] };
  const bytes = Buffer.from(`${upLine}${JSON.stringify(bind)}\n`);

  for (const at of [5, upLine.length, bytes.indexOf("é") + 1]) {
    const socket = rig.send(bytes.subarray(0, at));
    // A later connection's round trip gives the channel a turn to read the first part.
    await whenClosed(rig.send("\n"));
    await whenClosed(socket.end(bytes.subarray(at)));
    equal(rig.messages.splice(0), [JSON.parse(upLine), bind]);
  }
});

test("only a connection without a key times out", async () => {
  using rig = openChannel();
  const stranger = rig.send("{");
  const app = rig.send(upLine);
  await once(app, "data");

  await rig.clock.advance(33_000);
  await whenClosed(stranger);
  await whenClosed(app.end(upLine));
  equal(rig.messages.length, 2);
});

test("close() ends every connection", async () => {
  using rig = openChannel();
  const stranger = rig.send("{");
  const app = rig.send(upLine);
  await once(app, "data");

  rig.channel.close();
  await Promise.all([stranger, app].map(whenClosed));
});

/** Node has no public API for passing a descriptor. */
interface Bindings {
  readonly Pipe: new (
    mode: number,
  ) => {
    open(fd: number): void;
    close(): void;
    connect(request: object, path: string): void;
    writeUtf8String(request: object, text: string, handle: object): number;
  };
  readonly constants: { readonly IPC: number; readonly SOCKET: number };
  readonly PipeConnectWrap: new () => object;
  readonly WriteWrap: new () => object;
}

test.skipRest(lacksSocketPassing ? "this platform can't pass descriptors" : undefined);

test("survives a file descriptor from a peer without a key", async () => {
  using rig = openChannel();
  const { binding } = process as unknown as { binding(name: string): Bindings };
  const { Pipe, PipeConnectWrap, constants } = binding("pipe_wrap");
  const { WriteWrap } = binding("stream_wrap");

  const pipe = new Pipe(constants.IPC);
  await new Promise((oncomplete) =>
    pipe.connect(Object.assign(new PipeConnectWrap(), { oncomplete }), rig.channel.path),
  );
  const file = new Pipe(constants.SOCKET);
  file.open(openSync("/dev/null", "r"));
  const request = Object.assign(new WriteWrap(), { oncomplete: () => undefined });
  equal(pipe.writeUtf8String(request, '{"key":"guess"}\n', file), 0);

  await whenClosed(new Socket({ handle: pipe, readable: true, writable: true } as object).resume());
  file.close();
  equal(rig.keys, ["guess"]);
});

test.run();
