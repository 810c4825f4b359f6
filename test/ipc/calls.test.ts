/** Calls, streams and links between a server and a client over a real socket. */

import { equal, is } from "uvu/assert";
import type { IpcMethod } from "../../src/ipc/server.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { suite } from "../support/suite.ts";
import { rejection, serve } from "./ipc-rig.ts";

const test = suite("IPC calls");

const count: IpcMethod = {
  kind: "stream",
  async open(params, stream) {
    for (let item = 0; item < (params as number); item += 1) {
      await stream.ready();
      if (!stream.push(item)) return;
    }
    stream.end();
  },
};

test("results and stream items preserve undefined, while parameters turn it into null", async () => {
  const value = { none: undefined, nil: null, list: [undefined, null] };
  const rig = await serve({
    echo: { kind: "unary", call: (params) => ({ params, value }) },
    once: {
      kind: "stream",
      open(_params, stream) {
        stream.push(value);
        stream.end();
      },
    },
  });
  const client = await rig.connect();
  equal(await client.call("echo", { none: undefined }), { params: { none: null }, value });
  const items: unknown[] = [];
  for await (const item of client.stream("once")) items.push(item);
  equal(items, [value]);
  await rig.stop();
});

test("a call returns its method's sync or async result, or its error with all fields", async () => {
  const rig = await serve({
    now: { kind: "unary", call: (params) => ({ got: params }) },
    later: { kind: "unary", call: async (params, { peer }) => [params, peer.pid] },
    fail: {
      kind: "unary",
      call() {
        throw new KronError("KRON_TIMER_NOT_FOUND", "No such timer", { hint: "Check the ID", details: { id: "a" } });
      },
    },
    crash: { kind: "unary", call: () => Promise.reject(new TypeError("oops")) },
  });
  const client = await rig.connect();
  equal(client.server, { uuid: "uuid-1", mode: "embedded", pid: process.pid });
  equal(await client.call("now", { a: [1, "é", null] }), { got: { a: [1, "é", null] } });
  equal(await client.call("later", 7), [7, process.pid]);
  const failed = (await rejection(client.call("fail"))) as KronError;
  equal(
    [failed.code, failed.message, failed.hint, failed.details],
    ["KRON_TIMER_NOT_FOUND", "No such timer", "Check the ID", { id: "a" }],
  );
  const crashed = (await rejection(client.call("crash"))) as KronError;
  equal([crashed.code, crashed.message], ["KRON_INTERNAL", "oops"]);
  const logged = rig.log.lines.filter(({ level }) => level === "error");
  equal(
    logged.map(({ fields }) => String((fields as { err?: unknown }).err)),
    ["TypeError: oops"],
  );
  const unknown = (await rejection(client.call("nothing"))) as KronError;
  is(unknown.code, "KRON_IPC_METHOD_UNKNOWN");
  await rig.stop();
});

test("a stream that's longer than its window delivers every item in order", async () => {
  const rig = await serve({ count });
  const client = await rig.connect();
  const items: unknown[] = [];
  for await (const item of client.stream("count", 1_000, { window: 8 })) items.push(item);
  equal(
    items,
    Array.from({ length: 1_000 }, (_, item) => item),
  );
  await rig.stop();
});

test("a link carries messages both ways until one side closes it", async () => {
  const received: unknown[] = [];
  const rig = await serve({
    talk: {
      kind: "link",
      open(params, link) {
        link.send(["early", params]);
        link.onMessages((messages) => {
          received.push(...messages);
          for (const message of messages) link.send(["echo", ...message]);
        });
        return "opened";
      },
    },
  });
  const client = await rig.connect();
  const { link, reply } = await client.link("talk", "p");
  is(reply, "opened");
  const echoed: unknown[] = [];
  await new Promise<void>((resolve) => {
    link.onMessages((messages) => {
      echoed.push(...messages);
      if (echoed.length === 4) resolve();
    });
    for (const n of [1, 2, 3]) link.send(["m", n]);
  });
  equal(received, [
    ["m", 1],
    ["m", 2],
    ["m", 3],
  ]);
  equal(echoed, [
    ["early", "p"],
    ["echo", "m", 1],
    ["echo", "m", 2],
    ["echo", "m", 3],
  ]);
  const closed = new Promise((resolve) => link.onClose(resolve));
  link.close();
  is(await closed, undefined);
  await rig.stop();
});

test("keeps concurrent links and streams separate", async () => {
  const rig = await serve({
    count,
    talk: {
      kind: "link",
      open(params, link) {
        link.onMessages((messages) => {
          for (const message of messages) link.send([params, ...message]);
        });
        return null;
      },
    },
  });
  const client = await rig.connect();
  const links = await Promise.all(["a", "b"].map((name) => client.link("talk", name)));
  const received = links.map(({ link }) => {
    const echoed: unknown[] = [];
    return new Promise<unknown[]>((resolve) => {
      link.onMessages((messages) => {
        echoed.push(...messages);
        if (echoed.length === 3) resolve(echoed);
      });
    });
  });
  const items = client.stream("count", 2);
  for (const n of [1, 2, 3]) for (const { link } of links) link.send([n]);
  equal(
    await Promise.all(received),
    ["a", "b"].map((name) => [1, 2, 3].map((n) => [name, n])),
  );
  equal(
    [await items.next(), await items.next()],
    [0, 1].map((value) => ({ done: false, value })),
  );
  await rig.stop();
});

test("a call with too many arrays is rejected without closing the connection", async () => {
  const rig = await serve({ echo: { kind: "unary", call: (params) => params } });
  const client = await rig.connect();
  const error = await rejection(client.call("echo", new Array(2 ** 20).fill([])));
  is((error as KronError).code, "KRON_PAYLOAD_INVALID");
  is(await client.call("echo", 1), 1);
  await rig.stop();
});

test.run();
