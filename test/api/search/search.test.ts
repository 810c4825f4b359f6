import { mock } from "node:test";
import * as assert from "uvu/assert";
import { executeOperation, type HandlerName } from "../../../src/api/handlers.ts";
import { search } from "../../../src/api/search/search.ts";
import { containsWord, createBytePrefilter } from "../../../src/api/search/search-text.ts";
import type { InputOf } from "../../../src/contract/operations.ts";
import { fillPage } from "../../../src/contract/search-query.ts";
import { scopeToTenant } from "../../../src/core/model/ids.ts";
import { maxPayloadBytes } from "../../../src/core/model/payload.ts";
import type { ScheduleOptions } from "../../../src/core/options/timer-options.ts";
import type { SearchPage } from "../../../src/core/views/views.ts";
import { SnoozeError } from "../../../src/index.ts";
import { packCopy } from "../../../src/journal/format/codec.ts";
import { systemClock } from "../../../src/system/system.ts";
import type { RigOptions } from "../../support/engine-rig.ts";
import { Seeded, seedFromEnvironment } from "../../support/seeded.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("search");
const neverAborted = new AbortController().signal;

/** A sample app whose `mail` jobs fail if the address starts with "gone". */
class Shop extends ServiceRig {
  constructor(options: RigOptions = {}) {
    super(options);
    this.rig.task("mail", ({ payload }) => {
      const { to = "" } = (payload ?? {}) as { readonly to?: string };
      if (to.startsWith("gone")) throw new Error(`550 <${to}> Mailbox unavailable`);
    });
    this.rig.task("slow", () => this.rig.sleep(86_400_000));
  }

  async job(id: string, options: object = {}, tenant: string | null = null): Promise<void> {
    const merged = { task: "mail", after: 0, retry: false, ...options } as ScheduleOptions;
    await this.rig.settle(
      this.rig.commands.schedules.schedule(scopeToTenant(tenant, this.rig.registrationOf(id, merged))),
    );
    await this.rig.clock.advance("1ms");
  }

  async page(input: InputOf<"search">): Promise<SearchPage> {
    const fields = Object.entries(input).filter(([, value]) => value !== undefined);
    return (await this.call("search", Object.fromEntries(fields))) as SearchPage;
  }

  async ids(query: string | InputOf<"search">, tenant?: string): Promise<string> {
    const { items } = await fillPage((input) => this.page(input), {
      ...(typeof query === "string" ? { query } : query),
      tenant,
    });
    return items.map(({ timerId }) => timerId).join(" ");
  }
}

test("a snoozed job is scheduled, not retrying", async () => {
  const shop = new Shop();
  shop.rig.task("poll", () => {
    throw new SnoozeError("1h");
  });
  await shop.job("snoozed", { task: "poll" });
  assert.equal([await shop.ids("scheduled"), await shop.ids("retrying")], ["snoozed", ""]);
});

/** Runs enough jobs to push earlier ones into closed history blocks. */
async function fill({ rig }: Shop): Promise<void> {
  const job = (n: number) => rig.schedule(`f${n}`, { task: "mail", after: 0, payload: "f".repeat(200) });
  await rig.settle(Promise.all(Array.from({ length: 400 }, (_, n) => job(n))));
  await rig.clock.advance("1s");
}

test.slow("finds a customer's failed job from three weeks ago, along with its error", async () => {
  const shop = new Shop({ limits: { maxEvictable: 2 } });
  const payload = { customer: 4711, to: "gone@example.org" };
  await shop.job("mail:1", { payload, tags: ["shop"] });
  await shop.rig.clock.advance("21d");
  for (let n = 2; n < 9; n++) await shop.job(`mail:${n}`, { payload: { customer: 47_110 + n } });
  const { items, next } = await shop.page({ query: "4711" });
  const [{ entry, runId, atMs, error, ...item }] = items as [(typeof items)[number]];
  assert.equal(item, {
    timerId: "mail:1",
    tenant: null,
    state: "finished",
    outcome: "DEAD",
    task: "mail",
    tags: ["shop"],
    payload,
  });
  assert.equal([items.length, next, error?.message], [1, undefined, "550 <gone@example.org> Mailbox unavailable"]);
  assert.equal([entry?.runId, entry?.finishedAtMs], [runId, atMs]);
  assert.is(await shop.ids(runId ?? ""), "mail:1");
});

test.slow("each query field narrows the search", async () => {
  const shop = new Shop();
  await shop.job("a:1", { payload: { to: "gone@a", lines: [{ sku: "Größe-7", paid: true }] }, tags: ["x", "y"] });
  await shop.rig.clock.advance("2d");
  await shop.job("a:2", { payload: { to: "Mailbox", bytes: Uint8Array.of(77) }, tags: ["x"] });
  await shop.rig.add("b", { after: 0 });
  await shop.rig.clock.advance("1ms");
  const cases: readonly (readonly [query: string | InputOf<"search">, ids: string])[] = [
    ["", "b a:2 a:1"],
    ["dead", "a:1"],
    ["succeeded task:mail", "a:2"],
    ["tag:x", "a:2 a:1"],
    ["tag:x tag:y", "a:1"],
    ["id:a:2", "a:2"],
    ["id:a:*", "a:2 a:1"],
    ["mailbox", "a:2 a:1"],
    ["error:mailbox", "a:1"],
    ['"mailbox unavailable" GRÖßE', "a:1"],
    ["paid:true sku:gr", "a:1"],
    ["paid:false", ""],
    ["77", ""],
    ["since:today", "b a:2"],
    ["until:yesterday", "a:1"],
    ["late", ""],
    [{ query: "mail", outcome: ["DEAD", "MISSED"], text: ["a:1"] }, "a:1"],
    [{ since: "2026-01-02", state: ["finished"], limit: 1 }, "b"],
    [{ until: "2025-12-31", timezone: "America/New_York" }, "a:1"],
  ];
  for (const [query, ids] of cases) assert.is(await shop.ids(query), ids, JSON.stringify(query));
});

test("until is inclusive, whether it's a string or epoch milliseconds", async () => {
  const shop = new Shop();
  await shop.job("finished");
  await shop.job("pending", { after: "1h" });
  const { items } = await shop.page({});
  assert.is(items.length, 2);
  for (const { timerId: id, atMs } of items) {
    const count = async (until: string | number) => (await shop.page({ id, until })).items.length;
    assert.equal([await count(new Date(atMs).toISOString()), await count(atMs), await count(atMs - 1)], [1, 1, 0], id);
  }
});

test("lists pending and running jobs before finished ones", async () => {
  const shop = new Shop({ concurrency: 2 });
  const tags = ["t"];
  await shop.job("done", { tags });
  await shop.job("retries", { tags, payload: { to: "gone" }, retry: { base: "1h" } });
  await shop.job("later", { tags, after: "1d" });
  await shop.job("runs", { tags, task: "slow" });
  await shop.job("waits", { tags, task: "unknown" });
  await shop.job("hourly", { tags, after: undefined, every: "1h" });
  await shop.rig.settle(shop.rig.commands.pause("later"));
  await shop.rig.clock.advance("10s");
  const { items } = await shop.page({ tags });
  assert.equal(
    items.map(({ timerId, state, run, error, delayedBy }) => [timerId, state, run?.attempt, error?.name ?? delayedBy]),
    [
      ["waits", "waiting", undefined, 'no process handles task "unknown"'],
      ["runs", "running", 1, undefined],
      ["later", "paused", undefined, undefined],
      ["retries", "retrying", 1, "Error"],
      ["done", "finished", undefined, undefined],
    ],
  );
  const queries = [
    "scheduled",
    "running succeeded",
    "late",
    "error:550",
    "id:runs",
    items[1]?.runId ?? "",
    "task:slow",
    "tag:u",
  ];
  const ids: string[] = [];
  for (const words of queries) ids.push(await shop.ids(words));
  assert.equal(ids, ["hourly", "runs done", "waits", "retries", "runs", "runs", "runs", ""]);
});

test("cursor pagination returns each item once", async () => {
  const shop = new Shop();
  for (let n = 0; n < 9; n++) await shop.job(`j${n}`, { after: n % 3 === 0 ? 0 : "1h" });
  await shop.rig.add("many", { every: "1h", overlap: "allow" }, () => shop.rig.sleep(60_000));
  for (let n = 0; n < 3; n++) await shop.rig.settle(shop.rig.commands.trigger("many"));
  const { items: all } = await shop.page({});
  assert.is(all.map(({ timerId }) => timerId).join(" "), "many many many j8 j7 j5 j4 j2 j1 j6 j3 j0");
  for (const limit of [1, 2, 5]) {
    const paged = [];
    for (let page = await shop.page({ limit }); ; page = await shop.page({ limit, cursor: page.next })) {
      paged.push(...page.items);
      if (page.next === undefined) break;
    }
    assert.equal(paged, all);
  }
});

test("a tenant's search never matches another tenant's jobs", async () => {
  const shop = new Shop();
  for (const tenant of [null, "acme", "other"]) {
    await shop.job("done", { tags: ["t"] }, tenant);
    await shop.job("runs", { tags: ["t"], task: "slow" }, tenant);
  }
  const { items } = await shop.page({ tenant: "other" });
  const hidden = [
    ...items.map(({ runId }) => runId ?? ""),
    "id:other␟done",
    "id:other␟runs",
    "other",
    "id:other*",
    "id:other␟*",
  ];
  for (const tenant of ["", "acme"]) {
    const tenantPage = await shop.page({ tenant, tags: ["t"] });
    assert.equal(
      tenantPage.items.map((item) => item.tenant),
      [tenant || null, tenant || null],
    );
    assert.is(await shop.ids("id:done", tenant), "done");
    for (const words of hidden) assert.is(await shop.ids(words, tenant), "", words);
  }
  assert.is(await shop.ids("tag:t"), "runs runs runs done done done");
  assert.is(await shop.ids("id:acme␟*"), "runs done");
  assert.is(await shop.ids("id:acme␟d*"), "done");
});

test("never returns or matches a timer's secrets", async () => {
  const shop = new Shop();
  await shop.job("ping", {
    task: undefined,
    http: { url: "https://a/?token=hidden1", headers: { authorization: "hidden2" } },
  });
  await shop.rig.clock.advance("1s");
  const { items } = await shop.page({});
  assert.equal([items.length, JSON.stringify(items).includes("hidden"), await shop.ids("hidden")], [1, false, ""]);
});

test.slow("finds strings and numbers in closed blocks, which are prefiltered by their raw bytes", async () => {
  const shop = new Shop();
  const numbers = [4_711, 70_000, 505_889_732, 2 ** 40, -5_000, 1_234.5];
  for (const number of numbers) await shop.job(`j${numbers.indexOf(number)}`, { payload: { orderNumber: number } });
  await shop.job("text", { payload: "Order 4711x" });
  await fill(shop);
  for (const [at, number] of numbers.entries()) assert.is(await shop.ids(`ordernumber:${number}`), `j${at}`);
  assert.equal(
    [await shop.ids("4711"), await shop.ids("ORDERNUM"), await shop.ids("5058897")],
    ["text j0", "j5 j4 j3 j2 j1 j0", ""],
  );
});

test("matches dates by prefix, bigints in full, and never binary data", () => {
  const payload = { paid: new Date("2025-03-14T09:30:00Z"), ids: [4_711n, 2n ** 63n], file: Buffer.from("hidden") };

  for (const word of ["2025-03", "paid:2025-03-14t09:30:00.000z", "ids:4711", String(2n ** 63n), "file"]) {
    assert.ok(containsWord(payload, word), word);
    assert.is.not(createBytePrefilter([word])?.(packCopy(payload)), false, word);
  }
  for (const word of ["2025", "2025-04", "ids:2025-03", "471", "hidden"])
    assert.not.ok(containsWord(payload, word), word);
});

test("the prefilter finds text exactly where a string search would, in any case", () => {
  const random = new Seeded(seedFromEnvironment());
  const textOf = (length: number): string => Array.from({ length }, () => random.pick([..."abAB@`"])).join("");

  for (let round = 0; round < 5_000; round++) {
    const [word, text] = [textOf(random.int(3, 5)).toLowerCase(), textOf(random.int(0, 60))];
    assert.is(createBytePrefilter([word])?.(Buffer.from(text)), text.toLowerCase().includes(word), `${word} ${text}`);
  }
});

test("searches a payload that has many items under a long name", async () => {
  const shop = new Shop();
  await shop.job("wide", { payload: { ["K".repeat(100_000)]: [...Array(10_000).fill(1), "last"] } });

  assert.equal([await shop.ids("2"), await shop.ids("kk:last")], ["", "wide"]);
});

test.slow("scans read only the payloads that they match or return", async () => {
  const shop = new Shop();
  for (let n = 0; n < 8; n++) await shop.job(`j${n}`, { after: "1d", payload: "x".repeat(150_000) });
  const get = mock.method(shop.rig.engine.state.items.payloads, "get");
  const countReads = async (name: HandlerName, input: object): Promise<number> => {
    get.mock.resetCalls();
    await executeOperation(shop.runtime, name, input, null);
    return get.mock.callCount();
  };

  assert.is(await countReads("search", {}), 2, "two fill a page");
  assert.is(await countReads("search", { query: "mail", limit: 1 }), 1);
  assert.is(await countReads("search", { query: "error:nothing" }), 0);
  assert.is(await countReads("job.table", { queue: "mail", state: "scheduled", query: "mail" }), 0);
  assert.is(await countReads("timer.table", {}), 0);
  assert.is(await countReads("timer.list", { maxPayloadSize: 1_000 }), 0);
  assert.is(await countReads("job.change", { action: "pause", prefix: "j", dryRun: true }), 0);
  for (const name of ["health", "overview", "queue.list", "runtime.metrics"] as const)
    assert.is(await countReads(name, {}), 0, name);
});

test.slow("ends a page with a cursor at its time or size limit, and yields to the event loop", async () => {
  const shop = new Shop();
  for (let n = 0; n < 4; n++) await shop.job(`j${n}`, { payload: "x".repeat(150_000) });
  const large = await shop.page({});
  assert.equal([large.items.length, await shop.ids("")], [2, "j3 j2 j1 j0"]);
  await fill(shop);
  let [nowMs, pageCount, turnCount] = [0, 0, 0];
  const slow = { ...systemClock(), monotonicMs: () => (nowMs += 1_000) };
  const fetchPage = (input: InputOf<"search">) => {
    assert.ok(pageCount++ < 100, "every page makes progress");
    setImmediate(() => turnCount++);
    return search(shop.runtime, input, neverAborted, slow);
  };
  const { items, searchedToMs } = await fillPage(fetchPage, { query: "j0" });
  assert.equal([items.length, searchedToMs], [1, items[0]?.atMs]);
  assert.ok(pageCount > 1 && turnCount > 0);
});

test.slow(
  "a text search reads a large backlog over several pages, and finds each match once, newest first",
  async () => {
    const shop = new Shop();
    const add = (n: number) => shop.job(`j${n}`, { after: "1d", payload: { text: n % 7 === 0 ? "needle" : "hay" } });
    for (let n = 0; n < 100; n++) await add(n);
    // Newer jobs take the places of these, so the table isn't in order.
    const removed = Array.from({ length: 30 }, (_, n) => `j${3 * n}`);
    await shop.call("job.change", { action: "remove", ids: removed });
    for (let n = 100; n < 150; n++) await add(n);

    const { payloads } = shop.rig.engine.state.items;
    mock.method(payloads, "bytesOf", () => maxPayloadBytes);
    const get = mock.method(payloads, "get");
    const fetchPage = async (input: InputOf<"search">) => {
      get.mock.resetCalls();
      const page = await shop.page(input);
      assert.ok(get.mock.callCount() < 50, "a page reads only part of the backlog");
      return page;
    };

    const matches = Array.from({ length: 22 }, (_, n) => `j${7 * n}`).filter((id) => !removed.includes(id));
    for (const limit of [3, 12, 100]) {
      const { items } = await fillPage(fetchPage, { query: "needle", limit });
      assert.equal(
        items.map(({ timerId }) => timerId),
        matches.toReversed().slice(0, limit),
      );
    }
    assert.is((await shop.ids({ query: "a", limit: 1_000 })).split(" ").length, 120, "no job is lost between pages");
  },
);

test("rejects an invalid query with a helpful message", async () => {
  const shop = new Shop();
  const invalid: readonly (readonly [query: object, message: RegExp])[] = [
    [{ cursor: "7" }, /Invalid cursor/],
    [{ runId: "a1" }, /run ID such as/],
    [{ outcome: ["dead"] }, /outcome/],
    [{ tag: "a" }, /tag/],
    [{ since: "soon" }, /since to be an instant/],
    [{ query: "task:a", task: "b" }, /one task/],
  ];
  for (const [query, message] of invalid) assert.match(await shop.ids(query).catch(String), message);
});

test.slow("finds dates and bigints, both in pending jobs and in closed blocks", async () => {
  const shop = new Shop();
  const payload = {
    paid: new Date("2025-03-14T09:30:00Z"),
    ids: [4_711n, 70_000n, 2n ** 63n],
    file: Buffer.from("hidden"),
  };
  await shop.job("finished", { payload });
  await fill(shop);
  await shop.job("pending", { payload, after: "1d" });

  for (const query of ["2025-03", "paid:2025-03-14T09:30:00.000Z", "4711", "ids:70000", String(2n ** 63n), "file"])
    assert.is(await shop.ids(query), "pending finished", query);
  for (const query of ["2025", "2025-04", "ids:2025-03", "471", "hidden"]) assert.is(await shop.ids(query), "", query);
});

test.run();
