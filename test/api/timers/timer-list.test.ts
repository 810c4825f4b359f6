import { equal, is, ok } from "uvu/assert";
import { listAll } from "../../../src/api/lists.ts";
import type { Page } from "../../../src/contract/results/results.ts";
import type { TimerRow } from "../../../src/core/views/views.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("timer list");

type TimerPage = Page<TimerRow>;

async function list(service: ServiceRig, params: unknown = null): Promise<TimerPage[]> {
  return (await service.collect("timer.list", params)) as TimerPage[];
}

function rowsOf(pages: readonly TimerPage[]): TimerRow[] {
  return pages.flatMap(({ items }) => items);
}

function idsOf(pages: readonly TimerPage[]): string[] {
  return rowsOf(pages).map(({ id }) => id);
}

async function withTimers(count: number, payload?: unknown): Promise<ServiceRig> {
  const service = new ServiceRig();
  const options = { every: "1h", ...(payload !== undefined && { payload }) } as const;
  const scheduled = Array.from({ length: count }, (_, i) => service.rig.schedule(`timer-${i}`, options));
  await service.rig.settle(Promise.all(scheduled));
  return service;
}

test("returns complete timer views", async () => {
  const service = new ServiceRig();
  const payload = { big: 2n ** 60n, bytes: Buffer.from([1, 2]), text: "ü" };
  await service.rig.add("cron", { cron: "0 9 * * MON", timezone: "Europe/Rome", history: { count: 5 }, payload });
  await service.rig.add("fails", { every: "1m", retry: { maxAttempts: 2, base: "1h", jitter: false } }, () => {
    throw new Error("boom");
  });
  await service.rig.clock.advance("90s");
  const rows = rowsOf(await list(service));
  equal(
    rows.map(({ timer }) => timer),
    [service.rig.view("cron"), service.rig.view("fails")],
  );
  is(rows[1]?.timer.state, "retrying");
  is(rows[1]?.timer.lastError?.message, "boom");
  is(rows[0]?.anchorMs, service.rig.engine.state.items.anchorMs.get(0));
});

test.slow("pages contain every timer once, sorted by ID", async () => {
  const pages = await list(await withTimers(1_201));
  ok(pages.length >= 3 && pages.every(({ items }) => items.length <= 500));
  equal(idsOf(pages), Array.from({ length: 1_201 }, (_, i) => `timer-${i}`).sort());
  is(pages.at(-1)?.next, undefined);
});

test("caps pages at 256 KiB and gives an oversized timer its own page", async () => {
  // A view includes its payload twice: at the top level and in `options`.
  const service = await withTimers(3, "x".repeat(50 * 1024));
  await service.rig.add("large", { every: "1h", payload: "y".repeat(256 * 1024 - 10) });
  await service.rig.add("small", { every: "1h" });
  const pages = await list(service);
  equal(
    pages.map(({ items }) => items.length),
    [1, 3, 1],
  );
});

test("returns a payload nested to the maximum depth", async () => {
  const service = new ServiceRig();
  let payload: unknown = "deepest";
  for (let level = 0; level < 28; level++) payload = [payload];
  await service.rig.add("deep", { every: "1h", payload });
  equal(rowsOf(await list(service))[0]?.timer.payload, payload);
});

test("returns one empty page when there are no timers", async () => {
  equal(await list(new ServiceRig()), [{ items: [], next: undefined }]);
});

test("filters by state and prefix", async () => {
  const service = await withTimers(30);
  await service.rig.settle(service.rig.commands.pause("timer-7"));
  await service.rig.settle(service.rig.commands.pause("timer-17"));
  equal(idsOf(await list(service, { state: ["paused"] })), ["timer-17", "timer-7"]);
  equal(idsOf(await list(service, { prefix: "timer-17", state: null })), ["timer-17"]);
  equal(idsOf(await list(service, { state: ["dead"] })), []);
});

test("limit truncates the list and cursor resumes it", async () => {
  const service = await withTimers(25);
  const first = await list(service, { limit: 10 });
  is(idsOf(first).length, 10);
  const rest = await list(service, { cursor: idsOf(first).at(-1) });
  equal([...idsOf(first), ...idsOf(rest)], idsOf(await list(service)));
});

test("rejects invalid parameters and suggests corrections", async () => {
  const service = new ServiceRig();
  for (const [params, hint] of [
    [{ state: ["pausd"] }, /Did you mean "paused"/],
    [{ states: ["paused"] }, /Did you mean state/],
    [{ limit: 0 }, undefined],
    [{ cursor: -1 }, undefined],
    [{ prefix: 1 }, undefined],
    [[1], undefined],
  ] as const) {
    try {
      await list(service, params);
      ok(false, JSON.stringify(params));
    } catch (error) {
      ok(isKronError(error, "KRON_OPTION_INVALID"), String(error));
      if (hint !== undefined) ok(hint.test(error.hint ?? ""), error.hint);
    }
  }
});

test.slow("adding or cancelling timers during a scan doesn't affect the others", async () => {
  const service = await withTimers(2_000);
  const stream = service.open("timer.list", null, 1);
  while (stream.items.length < 1) await nextTick();
  is(stream.credit, 0, "the stream is out of credit");
  await service.rig.settle(Promise.all([0, 600, 1_999].map((i) => service.rig.commands.cancel(`timer-${i}`, false))));
  await service.rig.add("late", { every: "1h" });
  while (!stream.isClosed) {
    stream.grant(1);
    await nextTick();
  }
  const ids = idsOf(stream.items as TimerPage[]);
  is(new Set(ids).size, ids.length);
  const originalIds = Array.from({ length: 2_000 }, (_, i) => `timer-${i}`);
  ok(originalIds.every((id) => ids.includes(id)));
});

test.slow("stops sending pages when the client disconnects", async () => {
  const service = await withTimers(2_000);
  const stream = service.open("timer.list", null, 1);
  while (stream.items.length < 1) await nextTick();
  stream.cancel();
  stream.grant(100);
  for (let turns = 0; turns < 10; turns++) await nextTick();
  equal([stream.items.length, stream.latePushCount], [1, 0]);
});

test.slow("in-process results share identical options objects, but not across different at values", async () => {
  const service = await withTimers(501);
  for (const year of [2090, 2091]) await service.rig.add(`at ${year}`, { at: `${year}-01-01T00:00:00.000Z` });
  const localRows = await listAll(service.runtime, "timer.list", {});
  const [first, second, ...others] = localRows.map(({ timer }) => timer.options);
  equal([first?.at, second?.at], ["2090-01-01T00:00:00.000Z", "2091-01-01T00:00:00.000Z"]);
  is(new Set(others).size, 1);
  ok(Object.isFrozen(others[0]?.retry));
  equal(rowsOf(await list(service)), localRows);
});

function nextTick(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

test.run();
