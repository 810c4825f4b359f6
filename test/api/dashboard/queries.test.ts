/** Dashboard queries, run against an engine on a virtual clock. */

import { EventEmitter, once } from "node:events";
import * as assert from "uvu/assert";
import { ItemGrouping } from "../../../src/api/dashboard/groups.ts";
import { PrefixIndex } from "../../../src/api/dashboard/prefixes.ts";
import { executeOperation } from "../../../src/api/handlers.ts";
import {
  cached,
  cachedScan,
  Deadline,
  IncrementalAggregate,
  withFirstRequestDeadline,
} from "../../../src/api/shared/aggregates.ts";
import { EngineWorkApi } from "../../../src/api/workers/engine-work-api.ts";
import type { InputOf } from "../../../src/contract/operations.ts";
import type { FailureGroup, StepCounts } from "../../../src/contract/results/dashboard-views.ts";
import { encodePayload } from "../../../src/core/model/payload.ts";
import type { FinishedRun, HistorySource } from "../../../src/core/model/runs/history.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { rigStart } from "../../support/engine-rig.ts";
import { codeOf } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { Shop } from "./shop-rig.ts";

const test = suite("dashboard queries");

const [minute, hour, day] = [60_000, 3_600_000, 86_400_000];
const startMs = Date.parse(rigStart);

function sums(counts: StepCounts): Record<string, number> {
  return Object.fromEntries(
    Object.entries(counts).map(([name, list]) => [name, (list as number[]).reduce((a, b) => a + b)]),
  );
}

test("the overview starts empty, then lists the timers that are due next, but not jobs", async () => {
  const shop = new Shop();
  assert.is((await shop.query("overview")).isEmpty, true);
  await shop.add("report", { cron: "*/20 * * * *", timezone: "Europe/Rome" });
  for (const letter of "edcba") await shop.add(letter, { cron: `0 ${letter.charCodeAt(0) - 90} * * *` });
  for (let n = 0; n < 20; n++) await shop.add(`renew:${n}`, { cron: `0 ${n < 15 ? 4 : 3} * * *` });
  for (let n = 0; n < 50; n++) await shop.rig.add(`job${n}`, { task: "erp", after: "1m" });
  const { isEmpty, timerCount, upcoming, peak, zones } = await shop.query("overview");
  assert.equal([isEmpty, timerCount, peak, zones[0]?.timezone], [false, 26, undefined, "Europe/Rome"]);
  assert.equal(
    upcoming.map(({ timerGroup, atMs, count }) => [timerGroup.id, (atMs - startMs) / minute, count]),
    [
      ["report", 20, 1],
      ["renew:", 180, 5],
      ["a", 420, 1],
      ["b", 480, 1],
      ["c", 540, 1],
    ],
  );
});

test.slow("a timer's failure is unresolved until it succeeds, even days later", async () => {
  const shop = new Shop();
  await shop.add("weekly", { cron: "0 2 * * THU" });
  shop.errors.set("weekly", "no space");
  for (const wait of ["3h", "3d"]) {
    await shop.rig.clock.advance(wait);
    assert.equal((await shop.group()).openIds, ["weekly@20260101T020000.000Z"]);
  }
  assert.is((await shop.query("failure.list")).count, 0);
  shop.errors.clear();
  await shop.rig.settle(shop.rig.commands.trigger("weekly"));
  await shop.rig.clock.settle();
  assert.equal((await shop.query("failure.list")).groups, []);
});

test("groups failures by error and reports when a timer recovered", async () => {
  const shop = new Shop();
  await shop.add("import", { cron: "0 2 * * *" });
  await shop.add("sync", { cron: "*/30 * * * *" });
  await shop.rig.clock.advance("100m");
  shop.errors.set("import", "connect ETIMEDOUT 10.0.0.1:22 twice").set("sync", "connect ETIMEDOUT 10.0.0.2:22 twice");
  await shop.rig.clock.advance("1h");
  assert.equal(
    (await shop.group()).timerGroups.map(({ recoveredAtMs }) => recoveredAtMs),
    [undefined, undefined],
  );
  shop.errors.clear();
  await shop.rig.clock.advance("3h");
  await shop.mail("mailbox is full");
  const { count, groups } = await shop.query("failure.list");
  const [group] = groups as [FailureGroup];
  assert.equal(
    [count, groups.length, group.count, group.openIds],
    [4, 2, 3, ["sync@20260101T023000.000Z", "sync@20260101T020000.000Z", "import@20260101T020000.000Z"]],
  );
  assert.equal(group.parts, ["connect ETIMEDOUT ", "10.0.0.2:22", " twice"]);
  assert.equal(
    group.timerGroups.map(({ id, count, recoveredAtMs }) => [id, count, recoveredAtMs]),
    [
      ["sync", 2, startMs + 3 * hour],
      ["import", 1, undefined],
    ],
  );
  shop.errors.set("sync", "another error");
  await shop.rig.clock.advance("30m");
  shop.errors.clear();
  await shop.rig.clock.advance("30m");
  assert.is((await shop.group()).timerGroups[0]?.recoveredAtMs, undefined, "it has failed again since recovering");
});

test("a recovered job doesn't hide other jobs that are still dead", async () => {
  const shop = new Shop();
  const first = await shop.mail("mailbox 1 is full");
  await shop.rig.clock.advance("1m");
  const second = await shop.mail("mailbox 2 is full");
  await shop.rig.settle(shop.rig.commands.trigger(second, { payload: encodePayload("") }));
  await shop.rig.clock.settle();
  const [timerGroup] = (await shop.group()).timerGroups;
  assert.equal([timerGroup?.openCount, timerGroup?.last.timerId, timerGroup?.lastOpen?.timerId], [1, second, first]);
});

test.slow("an error that happens every day still counts as a failure", async () => {
  const shop = new Shop();
  for (let days = 0; days < 8; days++) {
    await shop.rig.clock.advance(day + 2 * hour);
    await shop.mail(`550 <user${days}@example.org> is unknown`);
  }
  const { rows, all } = await shop.query("timeline");
  assert.equal([rows[0]?.needsAttention, sums(all)], [true, { dead: 1 }]);
});

test("lists a lost worker until another worker handles its task, and for at least an hour", async () => {
  const shop = new Shop();
  const work = new EngineWorkApi(shop.rig.engine, 30_000);
  const register = (id: string) =>
    shop.rig.settle(work.registerWorker({ id, tenant: null, tasks: ["erp"], process: `${id}@host:1` }));
  await register("worker-2");
  await shop.rig.add("order", { task: "erp", after: "1m" });
  await shop.rig.clock.advance("5m");
  const [first] = (await shop.query("process.list")).processes;
  assert.equal([first?.name, first?.unresponsiveSinceMs], ["worker-2", startMs]);
  await shop.rig.clock.advance("1h");
  assert.is((await shop.query("process.list")).processes[0]?.state, "lost");
  await register("worker-3");
  const { processes, starts } = await shop.query("process.list");
  assert.equal(
    [processes.map(({ kind }) => kind), processes[1]?.name, starts[0]?.name],
    [["runtime", "worker"], "worker-3", "worker-3"],
  );
  work.close();
});

test("a lost worker is only replaced on its own host, and never comes back as an issue", async () => {
  const shop = new Shop();
  const work = new EngineWorkApi(shop.rig.engine, 30_000);
  const startAndLose = async (id: string, host: string): Promise<string[]> => {
    await shop.rig.settle(work.registerWorker({ id, tenant: null, tasks: ["erp"], process: `sync@${host}:1` }));
    await shop.rig.clock.advance("5m");
    const { processes } = await shop.query("process.list");
    return processes.flatMap(({ kind, name, processName, unresponsiveSinceMs }) =>
      kind === "worker" ? `${name}, ${processName}${unresponsiveSinceMs === undefined ? "" : ", an issue"}` : [],
    );
  };

  assert.equal(await startAndLose("a", "web-1"), ["a, sync on web-1, an issue"]);
  assert.equal(await startAndLose("b", "web-2"), ["a, sync on web-1", "b, sync on web-2, an issue"]);
  assert.equal(await startAndLose("c", "web-1"), ["b, sync on web-2", "c, sync on web-1, an issue"]);

  // The platform gave the next deploy a new host.
  await shop.rig.clock.advance("1h");
  assert.equal(await startAndLose("d", "web-3"), ["d, sync on web-3, an issue"]);
  work.close();
});

test("a worker that can't say that it's shutting down, as Python's can't, is never called lost", async () => {
  const shop = new Shop();
  const work = new EngineWorkApi(shop.rig.engine, 30_000);
  const register = (id: string) => shop.rig.settle(work.registerWorker({ id, tenant: null, tasks: ["erp"] }));
  const describe = async () => {
    const { processes, losses } = await shop.query("process.list");
    return [processes.flatMap(({ kind, name, state }) => (kind === "worker" ? `${name} ${state}` : [])), losses];
  };

  await register("old");
  await shop.rig.clock.advance("5m");
  assert.equal(await describe(), [["old unresponsive"], []]);
  await register("new");
  assert.equal(await describe(), [["new ready"], []]);
  work.close();
});

test("counts unresponsive processes beyond the ones that are listed", async () => {
  const shop = new Shop();
  const work = new EngineWorkApi(shop.rig.engine, 30_000);
  const register = (id: string) => work.registerWorker({ id, tenant: null, tasks: ["erp"] });
  await shop.rig.settle(Promise.all(Array.from({ length: 200 }, (_, n) => register(`worker-${n}`))));
  await shop.rig.clock.advance("10s");
  await shop.rig.settle(register("last"));
  await shop.rig.add("order", { task: "erp", after: "1m" });
  await shop.rig.clock.advance("5m");
  const { processes, processCount, countsByState } = await shop.query("process.list");
  assert.equal([processes.length, processCount, countsByState], [200, 202, { ready: 1, unresponsive: 201 }]);
  work.close();
});

test("concurrent requests share one scan when there are many timers", async () => {
  const counts = async (size: number): Promise<number> => {
    const engine = { state: { items: { size } } } as Engine;
    let count = 0;
    await Promise.all([1, 2].map(() => cachedScan(engine, null, [], async () => ++count)));
    return count;
  };
  assert.equal([await counts(19_999), await counts(20_000)], [2, 1]);
});

test("allows at most 64 distinct concurrent scans when there are many timers", async () => {
  const engine = { state: { items: { size: 20_000 } } } as Engine;
  const query = async (key: number): Promise<number> => cachedScan(engine, null, [key], async () => key);
  const first = Array.from({ length: 64 }, (_, key) => query(key));
  const [shared, rejected] = [query(63), codeOf(() => query(64))];
  await Promise.all(first);
  assert.equal([await shared, await rejected, await query(64)], [63, "KRON_LIMIT_REACHED", 64]);
});

test("one tenant can't monopolize scans or evict another tenant's cache", async () => {
  const engine = { state: { items: { size: 20_000 } } } as Engine;
  const entry = cached(engine, "b", [], () => ({}));
  const scan = (tenant: string, key: number) => codeOf(async () => cachedScan(engine, tenant, [key], async () => key));
  const codes = await Promise.all([...Array.from({ length: 64 }, (_, key) => scan("a", key)), scan("b", 0)]);
  assert.equal([codes[31], codes[32], codes[64]], ["none", "KRON_LIMIT_REACHED", "none"]);
  assert.is(
    cached(engine, "b", [], () => ({})),
    entry,
  );
});

test("only the first request stops waiting for a slow scan", async () => {
  const engine = { state: { items: { size: 20_000 } } } as Engine;
  const scan = new EventEmitter();
  const scanning = once(scan, "end");
  const query = () => withFirstRequestDeadline(engine, null, [], scanning, new Deadline(-1_000));
  const [first, second] = [query(), query()];
  assert.is(await first, undefined);
  scan.emit("end", 1);
  assert.equal(await second, [1]);
});

test("a request stops waiting for a scan at its deadline", async () => {
  const endless = new Promise(() => undefined);
  assert.is(await new Deadline(0).race(endless, 0), undefined);
  assert.is(await new Deadline(2_000).race(Promise.resolve(1), 0), 1);
});

test.slow(
  "attributes an error to a restart only if it's new, appears soon afterward, and the task used to succeed",
  async () => {
    const causeAfter = async (before: readonly (string | undefined)[], waitMs: number): Promise<number | undefined> => {
      const shop = new Shop();
      for (const message of before) await shop.mail(message);
      await shop.rig.clock.advance(2 * day);
      await shop.restart();
      await shop.rig.clock.advance(waitMs);
      await shop.mail("vatId is missing");
      return (await shop.group()).afterStart?.atMs;
    };
    assert.is(await causeAfter([undefined], hour), startMs + 2 * day);
    assert.is(await causeAfter([undefined], hour + 1), undefined);
    assert.is(await causeAfter([undefined, "vatId is missing"], minute), undefined);
    assert.is(await causeAfter([], minute), undefined);
  },
);

test("shows downtime along with the occurrences missed during it", async () => {
  const shop = new Shop();
  await shop.add("feed", { cron: "0 * * * *", misfire: "skip" });
  await shop.rig.clock.advance("90m");
  await shop.restart(2 * hour);
  await shop.add("feed", { cron: "0 * * * *", misfire: "skip" });
  await shop.rig.clock.advance("1m");
  const { downtimes, starts, rows } = await shop.query("timeline");
  assert.equal(downtimes, [{ fromMs: startMs + hour, toMs: startMs + 210 * minute, isExact: false }]);
  assert.equal(starts, [{ kind: "runtime", atMs: startMs + 210 * minute }]);
  assert.equal(
    rows[0]?.marks.map(({ outcome, count }) => [outcome, count]),
    [
      ["SUCCEEDED", 1],
      ["MISSED", 1],
      ["MISSED", 1],
    ],
  );
  assert.equal((await shop.query("run.explain", { id: "feed" })).downtime, downtimes[0]);
});

test("a short timeline shows missed occurrences at any point in a long outage", async () => {
  const shop = new Shop();
  await shop.add("feed", { cron: "* * * * *", misfire: "skip" });
  await shop.restart(day);
  await shop.add("feed", { cron: "* * * * *", misfire: "skip" });
  await shop.rig.clock.advance("1m");
  for (const hours of [1, 12, 22]) {
    const { all } = await shop.query("timeline", { since: startMs + hours * hour, span: "1h" });
    const { missed = 0 } = sums(all);
    assert.ok(missed === 60 || missed === 61, `${missed} missed after ${hours} hours`);
  }
});

test("missed occurrences are at their due times, and are estimates once the schedule has changed", async () => {
  const shop = new Shop();
  const options = { cron: "0 9-11 * * *", misfire: "skip" } as const;
  await shop.add("office", options);
  await shop.restart(2 * day);
  await shop.add("office", options);
  await shop.rig.clock.advance("1m");
  const marksOf = async (steps: number) => {
    const { rows } = await shop.query("timeline", { since: startMs, span: "48h", steps });
    return rows[0]?.marks.map(({ fromMs, toMs, count }) => [(fromMs - startMs) / hour, (toMs - startMs) / hour, count]);
  };

  assert.equal(
    await marksOf(48),
    [9, 10, 11, 33, 34, 35].map((at) => [at, at, 1]),
  );
  assert.equal(await marksOf(2), [
    [9, 11, 3],
    [33, 35, 3],
  ]);
  await shop.add("office", { ...options, cron: "0 * * * *" });
  const { rows } = await shop.query("timeline", { since: startMs, span: "48h", steps: 24 });
  assert.equal(
    rows[0]?.marks.map(({ fromMs, count, isEstimated }) => [(fromMs - startMs) / hour, count, isEstimated]),
    [9, 14.2, 19.4, 24.6, 29.8, 35].map((at) => [at, 1, true]),
  );
});

test("occurrences missed during a pause don't count as an outage on the timeline", async () => {
  const shop = new Shop();
  await shop.add("feed", { cron: "0 * * * *" });
  await shop.rig.settle(shop.rig.commands.pause("feed"));
  await shop.rig.clock.advance("150m");
  await shop.rig.settle(shop.rig.commands.resume("feed"));
  assert.is((await shop.query("timeline")).all.missed, undefined);
});

test("the timeline marks a row as needing attention once its jobs have waited over a minute", async () => {
  const shop = new Shop();
  for (const id of ["a", "b"]) await shop.rig.add(id, { task: "erp", after: 0 });
  for (const [waitMs, needsAttention] of [
    [minute, false],
    [1, true],
  ] as const) {
    await shop.rig.clock.advance(waitMs);
    const [row] = (await shop.query("timeline")).rows;
    assert.equal([row?.waitingCount, row?.needsAttention], [2, needsAttention]);
  }
});

test("the timeline counts no due time after a timer's end", async () => {
  const ends = startMs + 62 * minute;
  for (const [options, count] of [
    [{ cron: "* * * * *" }, 62],
    [{ cron: "* * * * * *" }, 3_720],
    [{ every: "1s", overlap: "skip" }, 3_720],
    [{ every: "1s", starts: ends - 9_000 }, 10],
    [{ every: "31m", overlap: "skip" }, 2],
    [{ every: "1d", starts: ends, timezone: "Europe/Rome" }, 1],
  ] as const) {
    const shop = new Shop();
    await shop.add("promo", { ...options, ends });
    assert.equal(sums((await shop.query("timeline")).all), { due: count }, JSON.stringify(options));
  }
});

test("the timeline counts each run and due time once, by row and step", async () => {
  const shop = new Shop();
  for (let n = 0; n < 50; n++) await shop.add(`renew:${n}`, { cron: "0 3 * * *", tags: ["billing"] });
  await shop.add("hourly", { cron: "30 * * * *" });
  await shop.rig.clock.advance("2h");
  await shop.add("often", { every: "10s", overlap: "skip" });
  await shop.add("dense", { cron: "* * * * * *" });
  await shop.mail();
  await shop.mail("boom");
  const range = { since: startMs, span: 4 * hour - 10 * minute, steps: 23 };
  for (const time of ["first", "again"]) {
    const { rows, stepMs, steps, all } = await shop.query("timeline", range);
    assert.equal([stepMs, steps], [10 * minute, 24]);
    assert.equal(
      rows.map(({ id, counts }) => [id, sums(counts)]),
      [
        ["mail", { succeeded: 1, dead: 1 }],
        ["renew:", { due: 50 }],
        ["dense", { due: 7_199 }],
        ["hourly", { succeeded: 2, due: 2 }],
        ["often", { due: 719 }],
      ],
      time,
    );
    assert.equal(
      [all.due?.[18], rows[2]?.dueTimes, rows[3]?.dueTimes],
      [50 + 600 + 60, undefined, [startMs + 150 * minute, startMs + 210 * minute]],
    );
  }
  await shop.mail();
  assert.equal(
    (await shop.query("timeline", { ...range, match: "MAI" })).rows.map(({ runCount }) => runCount),
    [3],
  );
  assert.is(sums((await shop.query("timeline", range)).all).succeeded, 4);
  assert.equal((await shop.query("overview")).peak, { atMs: startMs + 3 * hour, count: 50, prefix: "renew:" });
});

test.slow("a past timeline shows all of its runs, however many ran later", async () => {
  const shop = new Shop();
  await shop.add("often", { every: "10s" });
  await shop.rig.clock.advance("70m");
  const [row] = (await shop.query("timeline", { since: startMs, span: "1m", steps: 6 })).rows;
  assert.equal([row?.runCount, row?.hasAllMarks, row?.marks.length], [6, true, 6]);
  assert.equal((await shop.query("timeline", { since: "70m", span: "1m", steps: 6 })).rows, [row]);
});

test.slow("the timeline merges overflow timers into one row, except those that need attention", async () => {
  const shop = new Shop();
  await Promise.all(Array.from({ length: 300 }, (_, n) => shop.rig.schedule(`t${n}`, { cron: "0 1 * * *" })));
  await shop.add("last", { cron: "0 1 * * *" });
  shop.errors.set("last", "boom");
  await shop.rig.clock.advance("2h");
  const { rows, all } = await shop.query("timeline");
  assert.equal([rows.length, rows[0]?.id, rows.at(-1)?.kind], [121, "last", "others"]);
  assert.equal(sums(all), { succeeded: 300, dead: 1, due: 301 });
});

test("the timer table sorts failed timers first and supports grouping, filtering and paging", async () => {
  const shop = new Shop();
  for (let n = 0; n < 20; n++) await shop.add(`renew-${n}`, { cron: "0 9 * * *" });
  for (const [id, cron] of [
    ["late", "0 8 * * *"],
    ["early", "0 * * * *"],
    ["broken", "0 1 * * *"],
  ] as const)
    await shop.add(id, { cron });
  shop.errors.set("broken", "boom");
  await shop.rig.settle(shop.rig.commands.pause("renew-3"));
  const table = (input: InputOf<"timer.table">) =>
    shop.query("timer.table", { sort: "attention", summary: true, lastRuns: true, ...input });
  const idsOf = async (input: InputOf<"timer.table">) => (await table(input)).rows.map(({ id }) => id);
  for (const runCount of [2, 4]) {
    await shop.rig.clock.advance("2h");
    assert.is((await table({ match: "early" })).rows[0]?.lastRuns.length, runCount);
  }
  const { summary, next, total } = await table({ limit: 2 });
  assert.equal([summary?.counts, total], [{ all: 23, dead: 1, paused: 1, scheduled: 21 }, 3]);
  assert.equal(
    summary?.groups.map(({ id, counts, nextAtMs }) => [id, counts.all, nextAtMs]),
    [["renew-", 20, startMs + 9 * hour]],
  );
  assert.equal([await idsOf({ limit: 2 }), await idsOf({ cursor: next })], [["broken", "early"], ["late"]]);
  assert.equal([await idsOf({ show: "paused" }), await idsOf({ match: "W-19" })], [["renew-3"], ["renew-19"]]);
});

test("the timer table loads recent runs incrementally when it runs out of time", async () => {
  const shop = new Shop();
  for (const letter of "abcdefghijklmno") await shop.add(letter, { cron: "0 1 * * *" });
  await shop.rig.add("job", { task: "mail", after: "1d" });
  await shop.rig.clock.advance("2h");
  const readCount = async () => {
    const { isComplete, summary, rows } = await shop.query("timer.table", { summary: true, lastRuns: true, wait: 0 });
    return [isComplete, summary?.counts.all, rows.filter(({ lastRuns }) => lastRuns.length > 0).length];
  };
  assert.equal(
    [await readCount(), await readCount()],
    [
      [false, 15, 10],
      [true, 15, 15],
    ],
  );
});

test("cached groups handle a timer index that's reused by a new timer", async () => {
  const { rig, context } = new Shop();
  await rig.add("first", { task: "mail", cron: "0 1 * * *" });
  const timerGroups = await ItemGrouping.of(context, null);
  const { items } = rig.engine.state;
  const countTimers = async (): Promise<number> => {
    let count = 0;
    await timerGroups.forEachItem(context, () => count++);
    return count;
  };
  await rig.add("later", { task: "mail", cron: "0 1 * * *" });
  assert.is(await countTimers(), 2);
  const itemIndex = items.indexOf("first") as number;
  const definition = items.definition.get(itemIndex);
  items.remove([itemIndex]);
  assert.is(items.insert("acme\u241fother"), itemIndex);
  items.definition.set(itemIndex, definition);
  assert.is(await countTimers(), 1);
});

test("unnamed processes get a default name based on their kind", async () => {
  const view = { pid: 7, state: "ready" };
  const apps = () => [{ ...view, instance: 2 }];
  const hosts = () => ["0 /jobs/send mail.js", "0"].map((key) => ({ ...view, key }));
  const context = { ...new Shop().context, apps, hosts };
  const { processes } = await executeOperation(context, "process.list", {}, null);
  assert.equal(
    processes.slice(1).map(({ name }) => name),
    ["instance 2", "send mail.js", "modules"],
  );
});

test("detects ID prefixes within a tenant, even if the tenant's name contains a separator", () => {
  const prefixOf = (tenant: string | null, id: string): string | undefined => {
    const prefixes = new PrefixIndex(tenant);
    prefixes.loadString(id);
    prefixes.count();
    return prefixes.lookup()?.text;
  };
  const names = ["a:b:1", "größe/1:2", "daily-report-17", "report17", "-1", "a1-2", "plain"];
  const expected = ["a:", "größe/", "daily-report-", undefined, undefined, undefined, undefined];
  assert.equal(
    names.map((name) => prefixOf(null, name)),
    expected,
  );
  assert.equal(
    names.map((name) => prefixOf("t:1", `t:1\u241f${name}`)),
    expected,
  );
  assert.equal([prefixOf(null, "t:1\u241fa:b"), prefixOf("t:", "t:1\u241fa:b")], [undefined, undefined]);
});

test.slow("run.explain includes the runs before and after", async () => {
  const shop = new Shop();
  await shop.add("import", { cron: "0 2 * * *", payload: { mode: "full" } });
  await shop.rig.clock.advance("3d");
  shop.errors.set("import", "boom");
  await shop.rig.clock.advance("3h");
  const { entry, payload, succeededBefore, group, latest } = await shop.query("run.explain", { id: "import" });
  assert.equal(
    [entry?.outcome, payload, succeededBefore, group?.parts, latest],
    ["DEAD", { mode: "full" }, 3, ["boom"], undefined],
  );
  shop.errors.clear();
  await shop.rig.clock.advance("5d");
  const later = await shop.query("run.explain", { id: "import", runId: entry?.runId });
  assert.equal(
    [later.latest?.outcome, later.group?.timerGroups[0]?.recoveredAtMs],
    ["SUCCEEDED", startMs + 4 * day + 2 * hour],
  );
  assert.is(await codeOf(() => shop.query("run.explain", { id: "import", runId: "run_x" })), "KRON_RUN_NOT_FOUND");
});

test("a running attempt appears in the timeline and run.explain", async () => {
  const shop = new Shop();
  await shop.rig.add("slow", { after: "1m" }, () => new Promise(() => undefined));
  await shop.rig.clock.advance("5m");
  const marks = (await shop.query("timeline")).rows[0]?.marks;
  assert.equal(
    marks?.map(({ outcome, toMs }) => [outcome, toMs]),
    [["RUNNING", startMs + 5 * minute]],
  );
  assert.is((await shop.query("run.explain", { id: "slow" })).run?.runId, marks?.[0]?.runId);
});

test("run.explain shows no payload for a run that started before its timer was given one", async () => {
  const shop = new Shop();
  await shop.rig.add("slow", { every: "1m" }, () => new Promise(() => undefined));
  await shop.rig.clock.advance("90s");
  await shop.rig.settle(shop.rig.commands.cancel("slow", false));
  await shop.rig.add("slow", { every: "1h", payload: "new" }, () => undefined);
  const { run, payload } = await shop.query("run.explain", { id: "slow" });
  assert.equal([run?.state, payload], ["running", undefined]);
});

test("an aggregate reads a long history incrementally, newest first, visiting each row once", async () => {
  const history = {
    count: 50_000,
    async *read({ above = 0, below = 0 }) {
      for (let top = below; top > above + 1; top -= 1_000) {
        const rows = Array.from({ length: Math.min(1_000, top - above - 1) }, (_, at) => ({
          seq: top - 1 - at,
          outcome: "DEAD",
        }));
        yield { rows, below: top - rows.length };
      }
    },
  };
  const seen: number[] = [];
  const aggregate = new IncrementalAggregate({ add: ({ seq }: FinishedRun) => void seen.push(seq) }, {});
  const catchUp = (): Promise<boolean> =>
    aggregate.catchUp({ history: history as unknown as HistorySource }, new Deadline(0));
  assert.equal([await catchUp(), seen.length, seen[0]], [false, 1_000, 50_000]);
  history.count += 7;
  assert.is((await Promise.all([catchUp(), catchUp()]))[0], false);
  while (!(await catchUp()));
  assert.equal([seen.length, new Set(seen).size], [50_007, 50_007]);
});

test.run();
