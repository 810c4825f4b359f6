/**
 * The ways a call, stream or link can end: deadlines, cancellation, lost connections, closed links and server shutdown.
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { equal, is, ok } from "uvu/assert";
import type { IpcMethod, IpcStream } from "../../src/ipc/server.ts";
import type { Link } from "../../src/ports.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { codeOf } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { createDirectory, rejection, serve } from "./ipc-rig.ts";

const test = suite("IPC cancellation and disconnects");

const never = new Promise<never>(() => undefined);

/** Creates a method that never responds. `aborted` resolves to the error code of its next abort. */
function hangingMethod(): { method: IpcMethod; aborted: () => Promise<string>; started: () => Promise<void> } {
  const reasons: string[] = [];
  let calls = 0;
  let notify: () => void = () => undefined;
  const until = async <T>(found: () => T | undefined): Promise<T> => {
    for (let value = found(); ; value = found()) {
      if (value !== undefined) return value;
      await new Promise<void>((resolve) => {
        notify = resolve;
      });
    }
  };
  return {
    method: {
      kind: "unary",
      call(_params, { signal }) {
        calls += 1;
        signal.addEventListener("abort", () => {
          reasons.push((signal.reason as KronError).code);
          notify();
        });
        notify();
        return never;
      },
    },
    aborted: () => until(() => reasons.shift()),
    started: () => until(() => (calls > 0 ? calls-- : undefined)).then(() => undefined),
  };
}

test("a deadline fails a call on both sides and leaves the connection open", async () => {
  const slow = hangingMethod();
  const rig = await serve({ slow: slow.method, echo: { kind: "unary", call: (params) => params } });
  const client = await rig.connect();
  const error = (await rejection(client.call("slow", 1, { deadlineMs: 20 }))) as KronError;
  equal([error.code, error.details], ["KRON_REQUEST_TIMEOUT", { method: "slow", deadlineMs: 20 }]);
  ok(["KRON_REQUEST_TIMEOUT", "KRON_CANCELLED"].includes(await slow.aborted()));
  is(await client.call("echo", 1, { deadlineMs: 0 }), 1);
  await rig.stop();
});

test("a signal cancels a call before or during execution, and has no effect afterward", async () => {
  const slow = hangingMethod();
  const rig = await serve({ slow: slow.method, echo: { kind: "unary", call: (params) => params } });
  const client = await rig.connect();
  is(await codeOf(client.call("slow", 1, { signal: AbortSignal.abort() })), "KRON_CANCELLED");
  const controller = new AbortController();
  const call = client.call("slow", 1, { signal: controller.signal });
  await slow.started();
  controller.abort();
  is(await codeOf(call), "KRON_CANCELLED");
  is(await slow.aborted(), "KRON_CANCELLED");
  const withCause = new AbortController();
  const other = client.call("slow", 1, { signal: withCause.signal });
  withCause.abort(new KronError("KRON_STOPPED", "Custom abort reason"));
  is(await codeOf(other), "KRON_STOPPED");
  const late = new AbortController();
  is(await client.call("echo", 1, { signal: late.signal }), 1);
  late.abort();
  is(await client.call("echo", 2), 2);
  await rig.stop();
});

test("a client disconnect aborts its requests, and a server shutdown rejects them", async () => {
  const slow = hangingMethod();
  const rig = await serve({ slow: slow.method });
  const leaving = await rig.connect();
  const left = rejection(leaving.call("slow"));
  await slow.started();
  await leaving.close();
  is(((await left) as KronError).code, "KRON_DISCONNECTED");
  is(await slow.aborted(), "KRON_DISCONNECTED");
  is(await codeOf(leaving.call("slow")), "KRON_DISCONNECTED");
  is(await codeOf(leaving.stream("slow").next() as Promise<unknown>), "KRON_DISCONNECTED");

  const staying = await rig.connect();
  const closed = new Promise<unknown>((resolve) => staying.onClose(resolve));
  const waiting = rejection(staying.call("slow"));
  await slow.started();
  await rig.server.close();
  const error = (await waiting) as KronError;
  is(error.code, "KRON_DISCONNECTED");
  is((error.cause as KronError).code, "KRON_STOPPED", "the cause gives the reason");
  is(((await closed) as KronError).code, "KRON_STOPPED");
  is(
    ((await new Promise<unknown>((resolve) => staying.onClose(resolve))) as KronError).code,
    "KRON_STOPPED",
    "a listener added after the close is still called",
  );
  is(rig.server.connectionCount, 0);
  await rig.stop();
});

test("a server can disconnect a client, with or without a reason", async () => {
  const rig = await serve({
    leave: {
      kind: "unary",
      call: (params, { peer }) =>
        peer.close(params === true ? new KronError("KRON_CONFLICT", "Disconnected by the server") : undefined),
    },
  });
  const withReason = await rig.connect();
  const reason = new Promise<unknown>((resolve) => withReason.onClose(resolve));
  is(await codeOf(withReason.call("leave", true)), "KRON_DISCONNECTED");
  is(((await reason) as KronError).code, "KRON_CONFLICT");
  const withoutReason = await rig.connect();
  is(await codeOf(withoutReason.call("leave", false)), "KRON_DISCONNECTED");
  await rig.stop();
});

test("close() drops a client that isn't reading after the close timeout", async () => {
  const rig = await serve(
    { big: { kind: "unary", call: () => "x".repeat(2_000_000) } },
    { limits: { closeTimeoutMs: 30, maxQueuedBytes: 64_000_000 } },
  );
  const directory = JSON.stringify(rig.directory);
  const script = `
    const { IpcClient } = await import(${JSON.stringify(new URL("../../src/ipc/client.js", import.meta.url).href)});
    const { systemClock } = await import(${JSON.stringify(new URL("../../src/system/system.js", import.meta.url).href)});
    const client = await IpcClient.connect(${directory}, { clock: systemClock() });
    for (let call = 0; call < 5; call += 1) client.call("big").catch(() => undefined);
    setImmediate(() => setImmediate(() => { process.stdout.write("up"); process.kill(process.pid, "SIGSTOP"); }));
  `;
  const child = spawn(process.execPath, ["--input-type=module", "-e", script], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  await once(child.stdout, "data");
  is(rig.server.connectionCount, 1);
  await rig.server.close();
  is(rig.server.connectionCount, 0);
  child.kill("SIGKILL");
  await once(child, "exit");
  await rig.stop();
});

test("breaking out of a stream cancels it, and a method's error terminates it", async () => {
  let stream: IpcStream | undefined;
  const rig = await serve({
    ticks: {
      kind: "stream",
      open(_params, opened) {
        stream = opened;
        const more = (): void => {
          while (opened.push("tick"));
        };
        opened.onCredit(more);
        more();
      },
    },
    broken: { kind: "stream", open: () => Promise.reject(new KronError("KRON_CONFLICT", "No")) },
    crashing: {
      kind: "stream",
      open() {
        throw new TypeError("oops");
      },
    },
    short: {
      kind: "stream",
      open(_params, opened) {
        opened.push(1);
        throw new KronError("KRON_BACKLOG_FULL", "Queue is full");
      },
    },
  });
  const client = await rig.connect();
  const seen: unknown[] = [];
  for await (const item of client.stream("ticks", null, { window: 4 })) {
    seen.push(item);
    if (seen.length === 6) break;
  }
  is(seen.length, 6);
  await once(stream?.signal as unknown as EventTarget, "abort").catch(() => undefined);
  is(stream?.push("late"), false);
  await stream?.ready();
  is(await codeOf(client.stream("broken").next() as Promise<unknown>), "KRON_CONFLICT");
  is(await codeOf(client.stream("crashing").next() as Promise<unknown>), "KRON_INTERNAL");
  const short = client.stream("short");
  equal(await short.next(), { done: false, value: 1 });
  is(await codeOf(short.next()), "KRON_BACKLOG_FULL");
  equal(await short.next(), { done: true, value: undefined });
  const controller = new AbortController();
  const cancelled = client.stream("ticks", null, { signal: controller.signal, window: 1 });
  await cancelled.next();
  const [next, another] = [rejection(drain(cancelled)), client.call("nothing").catch(() => "continues")];
  controller.abort();
  is(((await next) as KronError).code, "KRON_CANCELLED");
  is(await another, "continues");
  is(await codeOf(client.stream("ticks", null, { signal: controller.signal }).next()), "KRON_CANCELLED");
  await rig.stop();
});

async function drain(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items);
}

test("a link closes on both sides after a close, a listener error, a failed open or a disconnect", async () => {
  const links: Link[] = [];
  const closeErrors: (KronError | undefined)[] = [];
  let notify: () => void = () => undefined;
  const nextClose = (): Promise<void> =>
    new Promise((resolve) => {
      notify = resolve;
    });
  const rig = await serve({
    open: {
      kind: "link",
      open(params, link) {
        if (params === "reject") throw new KronError("KRON_CONFLICT", "Link rejected");
        if (params === "unserializable") return new Map([[1, 2]]);
        if (params === "close") link.close();
        links.push(link);
        link.onClose((error) => {
          closeErrors.push(error);
          notify();
        });
        if (params === "broken")
          link.onMessages(() => {
            throw new TypeError("oops");
          });
        return "ok";
      },
    },
  });
  const client = await rig.connect();
  is(await codeOf(client.link("open", "reject")), "KRON_CONFLICT");
  is(await codeOf(client.link("open", "unserializable")), "KRON_PAYLOAD_INVALID");
  is(await codeOf(client.link("open", "close")), "KRON_CANCELLED");
  links.length = 0;

  const closedByClient = await client.link("open");
  let wait = nextClose();
  closedByClient.link.close();
  await wait;
  is(closeErrors.pop(), undefined);
  closedByClient.link.send(["ignored"]);

  const closedByServer = await client.link("open");
  const peerClosed = new Promise<unknown>((resolve) => closedByServer.link.onClose(resolve));
  links.at(-1)?.close();
  is(await peerClosed, undefined);
  is(
    await new Promise<unknown>((resolve) => closedByServer.link.onClose(resolve)),
    undefined,
    "a listener added after the close is still called",
  );

  const broken = await client.link("open", "broken");
  const failed = new Promise<unknown>((resolve) => broken.link.onClose(resolve));
  broken.link.send(["x"]);
  is(((await failed) as KronError).code, "KRON_INTERNAL");
  ok(rig.log.lines.some(({ message }) => message === "A link's message listener threw an error"));

  const both = await client.link("open");
  links.at(-1)?.close();
  both.link.close();
  const last = await client.link("open");
  const lost = new Promise<unknown>((resolve) => last.link.onClose(resolve));
  wait = nextClose();
  await client.close();
  is(await lost, undefined, "this side closed cleanly");
  await wait;
  is(closeErrors.at(-1)?.code, "KRON_DISCONNECTED");
  await rig.stop();
});

test("a link without a listener closes when its message buffer overflows", async () => {
  const rig = await serve({ open: { kind: "link", open: () => null } }, { limits: { maxBufferedBytes: 10_000 } });
  const client = await rig.connect();
  const { link } = await client.link("open");
  const closed = new Promise<unknown>((resolve) => link.onClose(resolve));
  for (let message = 0; message < 20; message += 1) link.send(["x".repeat(1_000)]);
  is(((await closed) as KronError).code, "KRON_IPC_OVERLOADED");
  is(await codeOf(client.call("nothing")), "KRON_IPC_METHOD_UNKNOWN", "the connection stays open");
  await rig.stop();
});

test("the sender rejects oversized or unserializable values, and 10 MB responses arrive intact", async () => {
  const rig = await serve({
    big: { kind: "unary", call: (params) => "x".repeat(params as number) },
    odd: { kind: "unary", call: () => new Map([[1, 2]]) },
  });
  const client = await rig.connect();
  is(((await client.call("big", 10_000_000)) as string).length, 10_000_000);
  is(await codeOf(client.call("big", 17_000_000)), "KRON_PAYLOAD_INVALID");
  is(await codeOf(client.call("odd")), "KRON_PAYLOAD_INVALID");
  is(await codeOf(client.call("big", "x".repeat(17_000_000))), "KRON_PAYLOAD_INVALID");
  is(await codeOf(client.call("big", new Map([[1, 2]]))), "KRON_PAYLOAD_INVALID");
  is(await client.call("big", 3), "xxx");
  await rig.stop();
});

test("queues calls beyond the server's in-flight limit", async () => {
  const received: unknown[] = [];
  let peak = 0;
  let active = 0;
  const rig = await serve(
    {
      stuck: {
        kind: "unary",
        call: (_params, { signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve)),
      },
      slow: {
        kind: "unary",
        async call(params) {
          received.push(params);
          active += 1;
          peak = Math.max(peak, active);
          await new Promise(setImmediate);
          active -= 1;
          return params;
        },
      },
    },
    { limits: { maxInFlight: 3 } },
  );
  const client = await rig.connect();
  const responses = await Promise.all(Array.from({ length: 50 }, (_, index) => client.call("slow", index)));
  equal(
    responses,
    Array.from({ length: 50 }, (_, index) => index),
  );
  ok(peak <= 3);
  const leave = new AbortController();
  const blocked = [0, 1, 2].map(() => rejection(client.call("stuck", null, { signal: leave.signal })));
  is(await codeOf(client.call("slow", "waits", { deadlineMs: 5 })), "KRON_REQUEST_TIMEOUT");
  const controller = new AbortController();
  const waiting = rejection(client.call("slow", "waits", { signal: controller.signal }));
  controller.abort();
  is(((await waiting) as KronError).code, "KRON_CANCELLED");
  leave.abort();
  for (const error of await Promise.all(blocked)) is((error as KronError).code, "KRON_CANCELLED");
  is(await client.call("slow", "last"), "last");
  ok(!received.includes("waits"), "a call that's abandoned while queued is never sent");
  await rig.stop();
});

test("waits have their own limit, and give their places back when they're cancelled", async () => {
  const rig = await serve(
    {
      wait: {
        kind: "unary",
        call: (_params, { signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve)),
      },
      echo: { kind: "unary", call: async (params) => params },
    },
    { limits: { maxInFlight: 1, maxWaits: 3 } },
  );
  const client = await rig.connect();

  for (const round of [1, 2]) {
    const leave = new AbortController();
    const wait = () => codeOf(client.call("wait", null, { deadlineMs: 0, signal: leave.signal }));
    const waits = [wait(), wait(), wait()];
    is(await wait(), "KRON_IPC_OVERLOADED");
    is(await client.call("echo", round), round);

    leave.abort();
    is(await client.call("echo", round), round);
    equal(await Promise.all(waits), Array(3).fill("KRON_CANCELLED"));
  }
  await rig.stop();
});

test("applies backpressure to many large concurrent calls", async () => {
  const rig = await serve({ size: { kind: "unary", call: (params) => (params as string).length } });
  const client = await rig.connect();
  const text = "x".repeat(1_000_000);
  const sizes = Array.from({ length: 60 }, () => client.call("size", text, { deadlineMs: 0 }));
  ok(client.queuedBytes < 3_000_000, `${client.queuedBytes} bytes are queued`);
  equal(new Set(await Promise.all(sizes)), new Set([1_000_000]));
  await rig.stop();
});

test("with keepAlive: false, neither server nor client keeps the process alive", async () => {
  const rig = await serve({});
  const childDirectory = createDirectory();
  const module = (path: string): string => JSON.stringify(new URL(path, import.meta.url).href);
  const script = `
    const { IpcClient } = await import(${module("../../src/ipc/client.js")});
    const { IpcServer } = await import(${module("../../src/ipc/server.js")});
    const { systemClock, systemRandom } = await import(${module("../../src/system/system.js")});
    const options = { clock: systemClock(), random: systemRandom(), keepAlive: false };
    const client = await IpcClient.connect(${JSON.stringify(rig.directory)}, options);
    const directory = ${JSON.stringify(childDirectory)};
    const identity = { uuid: "u", mode: "m" };
    await IpcServer.listen(directory, { ...options, methods: new Map(), identity, logger: console });
    await IpcClient.connect(directory, options);
    console.log(client.server.uuid);
  `;
  const child = spawn(process.execPath, ["--input-type=module", "-e", script], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const [code] = await once(child, "exit");
  is(code, 0);
  rmSync(childDirectory, { recursive: true });
  await rig.stop();
});

test.run();
