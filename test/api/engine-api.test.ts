import * as assert from "uvu/assert";
import { openApi, type ServerApi } from "../../src/api/engine-api.ts";
import { type JournalEvent, type Replay, reconnectWindowMs } from "../../src/api/telemetry/event-feeds.ts";
import type { ScheduleResult } from "../../src/contract/results/change-results.ts";
import type { EventFeed, EventsQuery, PrerequisiteReport } from "../../src/contract/results/results.ts";
import { scopedId } from "../../src/core/model/ids.ts";
import type { TimerRow, TimerView } from "../../src/core/views/views.ts";
import { historyEvents } from "../../src/server/http/kron-python.ts";
import { EventStream } from "../../src/server/http/server-handlers.ts";
import type { EngineRig } from "../support/engine-rig.ts";
import { readBuffered } from "../support/read-buffered.ts";
import { assertRejects } from "../support/runtimes.ts";
import { ServiceRig } from "../support/service-rig.ts";
import { suite } from "../support/suite.ts";

const test = suite("server API");
const signal = new AbortController().signal;
const timerEvent = { type: "TIMER_UPDATED", timerId: "a", atMs: 0 } as const;
const mail = { every: "10s", task: "mail" };

function open(): { api: ServerApi; rig: EngineRig } {
  const service = new ServiceRig();
  return { api: openApi(service.runtime), rig: service.rig };
}

function schedule(
  api: ServerApi,
  id: string,
  options: Record<string, unknown>,
  overrides: object = {},
): Promise<ScheduleResult> {
  return api.call("timer.schedule", { id, options, targets: api.targets, ...overrides }, null);
}

async function itemOf(api: ServerApi, id: string): Promise<TimerView | undefined> {
  return (await api.call("timer.get", { id, orNull: true }, null))?.timer;
}

test("schedule() reports its action, accepts only task targets, and rejects an existing ID with ifAbsent", async () => {
  const { api, rig } = open();
  assert.equal(await rig.settle(schedule(api, "a", mail)), { id: "a", action: "created" });
  assert.is((await rig.settle(schedule(api, "a", mail))).action, "unchanged");
  assert.is((await rig.settle(schedule(api, "a", { ...mail, payload: 1 }))).action, "updated");
  await assertRejects(rig.settle(schedule(api, "a", mail, { ifAbsent: true })), "KRON_CONFLICT");
  await assertRejects(rig.settle(schedule(api, "b", { every: "1s" })), "KRON_OPTION_INVALID");
  await assertRejects(rig.settle(schedule(api, "b", { every: "1s", command: ["rm", "-rf", "/"] })), "KRON_FORBIDDEN");
  assert.is(await itemOf(api, "b"), undefined);
});

test("tenants can reuse IDs and can't access each other's timers", async () => {
  const { api, rig } = open();
  for (const tenant of [null, "acme", "other"]) {
    await rig.settle(schedule(api, scopedId(tenant, "report"), { ...mail, payload: tenant }));
  }
  assert.is((await itemOf(api, "acme␟report"))?.payload, "acme");
  assert.is((await rig.settle(api.call("timer.cancel", { id: "other␟report" }, null))).changed, true);
  assert.is((await itemOf(api, "report"))?.state, "scheduled");
  await rig.clock.advance("10s");
  const claim = { workerId: "w", tasks: ["mail"], max: 9, waitMs: 0, signal };
  const own = await rig.settle(api.claim({ ...claim, tenant: "acme" }));
  assert.equal(
    own.map(({ tenantId, payload }) => [tenantId, payload]),
    [["acme", "acme"]],
  );
  const [run] = own;
  assert.ok(run !== undefined);
  assert.is(await api.call("job.get", { id: `other\u241f${run.jobId}` }, "other"), null);
  await assertRejects(
    api.call("job.act", { id: `other\u241f${run.jobId}`, action: "cancel" }, "other"),
    "KRON_JOB_NOT_FOUND",
  );
  const report = { runId: run.runId, fencingToken: run.fencingToken, outcome: "succeeded" } as const;
  assert.equal(await rig.settle(api.report("w", "other", [report])), [{ ok: false, reason: "other-tenant" }]);
  // The same worker ID without a tenant is a different worker, which can claim runs from any tenant.
  assert.equal(await rig.settle(api.report("w", undefined, [report])), [{ ok: false, reason: "not-lease-holder" }]);
  assert.equal(await rig.settle(api.report("w", "acme", [report])), [{ ok: true }]);
  const all = await rig.settle(api.claim(claim));
  assert.equal(
    all.map(({ tenantId }) => tenantId),
    [null],
  );
  assert.equal(
    (await api.workers("acme")).map(({ id, tenant }) => [id, tenant]),
    [["w", "acme"]],
  );
});

test("pages() returns timers sorted by ID and applies filters", async () => {
  const { api, rig } = open();
  for (const [name, tenant] of [
    ["c", null],
    ["a", "z"],
    ["b", null],
    ["b", "a"],
    ["a", null],
  ] as const) {
    await rig.settle(schedule(api, scopedId(tenant, name), name === "b" ? { ...mail, task: "print" } : mail));
  }
  const pageOptions = { maxItems: 2, maxBytes: 1_000, serialize: ({ id }: TimerRow) => id };
  const pages: string[] = [];
  for await (const { items, next } of api.pages("timer.list", {}, pageOptions))
    pages.push(`${items.join(" ")}, ${next}`);
  assert.equal(pages, ["a a␟b, a␟b", "b c, c", "z␟a, undefined"]);
  const found = async (query: object) => (await api.call("timer.list", query, null)).map(({ timer }) => timer.id);
  assert.equal(await found({ tenant: "" }), ["a", "b", "c"]);
  assert.equal(await found({ task: "print" }), ["b", "b"]);
  assert.equal(await found({ prefix: "a" }), ["a", "a"]);
  assert.equal(await found({ state: ["waiting"] }), []);
  await rig.clock.advance("10s");
  assert.is((await found({ state: ["waiting"] })).length, 5);
});

test("trigger() deduplicates concurrent and repeated calls with the same request ID", async () => {
  const { api, rig } = open();
  await rig.settle(schedule(api, "a", { ...mail, overlap: "allow" }));
  const both = await rig.settle(
    Promise.all([
      api.call("timer.trigger", { id: "a", payload: 1, requestId: "r" }, null),
      api.call("timer.trigger", { id: "a", payload: 1, requestId: "r" }, null),
    ]),
  );
  assert.equal(both[0], both[1]);
  assert.equal(await rig.settle(api.call("timer.trigger", { id: "a", payload: 1, requestId: "r" }, null)), both[0]);
  assert.is.not(
    (await rig.settle(api.call("timer.trigger", { id: "a", payload: 1, requestId: "s" }, null))).runId,
    both[0]?.runId,
  );
  const items = await api.call("run.list", { timerId: "a", limit: 10 }, null);
  assert.equal(
    items.map(({ state, task }) => [state, task]),
    [
      ["waiting", "mail"],
      ["waiting", "mail"],
    ],
  );
  await assertRejects(api.call("timer.trigger", { id: "a", payload: 1, requestId: "" }, null), "KRON_OPTION_INVALID");
  await rig.settle(schedule(api, "b", mail));
  const other = await rig.settle(api.call("timer.trigger", { id: "b", payload: 1, requestId: "r" }, null));
  assert.is((await api.call("job.get", { id: other.jobId }, null))?.timerId, "b", "request IDs are scoped to a timer");
});

test("a retry starts a retrying job's next attempt immediately", async () => {
  const { api, rig } = open();
  await rig.settle(schedule(api, "a", { after: 0, task: "mail", retry: { base: "1h" } }));
  const claim = { workerId: "w", tasks: ["mail"], max: 1, signal };
  const [first] = await rig.settle(api.claim({ ...claim, waitMs: 0 }));
  assert.ok(first !== undefined);
  const own = { id: first.jobId, action: "retry" } as const;
  await assertRejects(api.call("job.act", own, null), "KRON_JOB_STATE");
  const error = { name: "Error", message: "boom" };
  await rig.settle(api.report("w", undefined, [{ ...first, outcome: "failed", error }]));
  const next = api.claim({ ...claim, waitMs: 60_000 });
  const response = { id: first.jobId, changed: true };
  assert.equal(await rig.settle(api.call("job.act", { ...own, requestId: "r" }, null)), response);
  assert.is((await rig.settle(next))[0]?.attempt, 2);
  assert.equal(await api.call("job.act", { ...own, requestId: "r" }, null), response);
});

test("Kron for Python's history format includes each attempt's fencing token", async () => {
  const { api, rig } = open();
  await rig.settle(schedule(api, "a", { after: 0, task: "mail", retry: { maxAttempts: 3, base: 1, jitter: false } }));
  const tokens: number[] = [];
  for (const kind of ["failed", "failed", "succeeded"] as const) {
    const [run] = await rig.settle(api.claim({ workerId: "w", tasks: ["mail"], max: 1, waitMs: 0, signal }));
    assert.ok(run !== undefined);
    tokens.push(run.fencingToken);
    const error = { name: "Error", message: "boom" };
    await rig.settle(api.report("w", undefined, [{ ...run, outcome: kind, ...(kind === "failed" && { error }) }]));
    await rig.clock.advance("1s");
  }
  const timer = await itemOf(api, "a");
  assert.ok(timer !== undefined);
  const recorded = historyEvents(timer, await api.call("timer.history", { id: "a" }, null), []);
  const tokensOfType = (type: string) =>
    recorded.filter((event) => event.type === type).map((event) => event.fencingToken);
  assert.equal([tokensOfType("RUN_CLAIMED"), tokensOfType("RUN_FAILED")], [tokens, tokens.slice(0, 2)]);
  api.close();
});

test.slow("events() filters by query and tells slow or late subscribers how many events they lost", async () => {
  const { api, rig } = open();
  let notified = 0;
  const all = api.events({}, () => {
    notified += 1;
  });
  const own = api.events({ tenant: "acme", types: ["TIMER_CREATED"] }, () => undefined);
  await rig.settle(schedule(api, "a", mail));
  await rig.settle(schedule(api, "acme␟b", mail));
  assert.is(notified, 1);
  const { events } = all.take();
  assert.equal(
    events.map(({ type, tenant, timerId }) => `${type} ${tenant} ${timerId}`),
    ["TIMER_CREATED null a", "TIMER_CREATED acme b"],
  );
  assert.equal(
    own.take().events.map(({ timerId }) => timerId),
    ["b"],
  );
  const later = api.events({ since: events[0]?.id }, () => undefined);
  assert.equal([later.take().events.length, later.take().events.length], [1, 0]);
  const unknownCursor = api.events({ since: "0000-5" }, () => undefined);
  assert.equal([unknownCursor.take().lostCount, unknownCursor.take().lostCount], [1, 0]);
  for (let n = 0; n < 5_000; n++)
    void api.call("timer.pause", { id: "a" }, null).then(() => api.call("timer.resume", { id: "a" }, null));
  await rig.clock.settle();
  for (let n = 0; n < 9_000; n++)
    rig.engine.logWriter.propose([n % 2 === 0 ? 12 : 13, rig.engine.state.items.reference(0)]);
  await rig.clock.settle();
  const slow = all.take();
  assert.ok(slow.lostCount > 0 && slow.events.length === 1_000);
  assert.equal(own.take(), { events: [], lostCount: 0, isExact: true }, "no matching event was lost");
  all.close();
  api.close();
});

test("events() doesn't tell a tenant who paused a shared queue", async () => {
  const { api, rig } = open();
  const feeds = [{}, { tenant: "acme" }].map((query) => api.events(query, () => undefined));
  await rig.settle(api.call("queue.pause", { queue: "mail", by: "root" }, null));
  await rig.settle(api.call("queue.pause", { queue: "mail", tenant: "acme", by: "ada" }, null));
  assert.equal(
    feeds.map((feed) => feed.take().events.map(({ by }) => by)),
    [
      ["root", "ada"],
      [undefined, "ada"],
    ],
  );
  api.close();
});

test("events() doesn't show a tenant the runs and groups of jobs without a tenant", async () => {
  const { api, rig } = open();
  const types = ["RUN_DUE", "QUEUE_PAUSED"] as const;
  const feeds = [{ types }, { types, tenant: "acme" }].map((query) => api.events(query, () => undefined));
  await rig.settle(schedule(api, "a", mail));
  await rig.settle(api.call("timer.trigger", { id: "a" }, null));
  await rig.settle(api.call("queue.pause", { queue: "mail", group: "globex" }, null));
  assert.equal(
    feeds.map((feed) =>
      feed
        .take()
        .events.filter(({ queue }) => queue !== undefined)
        .map(({ type }) => type),
    ),
    [types, []],
  );
  api.close();
});

test("events() stops buffering once no client has been connected for the reconnect window", async () => {
  const { rig, runtime } = new ServiceRig();
  const api = openApi(runtime);
  const first = api.events({}, () => undefined);
  const since = first.position();
  first.close();
  await rig.settle(schedule(api, "a", mail));
  await rig.clock.advance(reconnectWindowMs - 1);
  const second = api.events({ since }, () => undefined);
  await rig.clock.advance(reconnectWindowMs);
  assert.equal(second.take().events.map(({ type }) => type)[0], "TIMER_CREATED");
  assert.is(runtime.events.has("timer"), true);
  second.close();
  await rig.clock.advance(reconnectWindowMs);
  assert.is(runtime.events.has("timer"), false);
  const late = api.events({ since }, () => undefined);
  await rig.clock.settle();
  assert.equal(late.take(), { events: [], lostCount: 1, isExact: false });
  api.close();
  assert.is(runtime.events.has("timer"), false);
});

test("the event stream reports how a timed-out attempt was terminated", async () => {
  const { api, rig } = open();
  const stream = new EventStream(
    { api, clock: rig.clock, session: { recheck: () => undefined }, jsonStyle: "plain" },
    {},
  );
  await rig.settle(schedule(api, "a", { ...mail, timeout: "10s", grace: "5s" }));
  await rig.clock.advance("10s");
  await rig.settle(api.claim({ workerId: "w", tasks: ["mail"], max: 1, waitMs: 0, signal }));
  await rig.clock.advance("10s");
  await rig.settle(api.heartbeat("w", null));
  await rig.clock.advance("5s");
  assert.match(readBuffered(stream), /RUN_TIMED_OUT.*"termination":"abandoned"/);
  stream.destroy();
  api.close();
});

test.slow("events() replays missed events after reconnecting to another process, or reports the loss", async () => {
  const service = new ServiceRig();
  const { rig, runtime } = service;
  const journal: JournalEvent[] = [];
  runtime.events.subscribe(new Set(["run", "missed", "timer", "worker"]), (_, event) => {
    journal.push({ kind: "event", index: rig.engine.state.appliedIndex, event: event as never });
  });
  let replayCount = 0;
  const replay: Replay = async ({ firstIndex, lastIndex }, emit) => {
    replayCount += 1;
    for (const recorded of journal) {
      if (recorded.kind === "dropped" || (recorded.index >= firstIndex && recorded.index <= lastIndex)) emit(recorded);
    }
  };
  const first = openApi(runtime, { replay });
  const reader = first.events({}, () => undefined);
  const position = reader.position();
  await rig.settle(schedule(first, "a", mail));
  assert.is(reader.position(), undefined, "no position is reported while events are unread");
  const [seen] = reader.take().events;
  first.close();

  await rig.settle(first.call("timer.pause", { id: "a" }, null));
  await rig.settle(schedule(first, "acme␟b", mail));
  const second = openApi(runtime, { replay });
  const notified: string[] = [];
  const open = (query: EventsQuery) => second.events(query, () => notified.push(JSON.stringify(query)));
  const readers = [{ since: position }, { since: seen?.id }, { since: position, tenant: "acme" }].map(open);
  assert.equal(readers[0]?.take(), { events: [], lostCount: 0, isExact: true });
  await rig.settle(second.call("timer.resume", { id: "a" }, null));
  await rig.clock.settle();
  assert.is(replayCount, 1, "simultaneous reconnects share one replay");
  assert.is(notified.length, 3);
  const allOf = (feed: EventFeed): string[] => {
    const taken = [...feed.take().events, ...feed.take().events];
    return taken.map(({ type, timerId }) => `${type} ${timerId}`);
  };
  const missed = ["TIMER_PAUSED a", "TIMER_CREATED b", "TIMER_RESUMED a"];
  assert.equal(readers.map(allOf), [["TIMER_CREATED a", ...missed], missed, ["TIMER_CREATED b"]]);

  for (let n = 0; n < 20_000; n++) journal.push({ kind: "event", index: 2, event: timerEvent });
  journal.sort((one, other) => ("index" in one && "index" in other ? one.index - other.index : 0));
  const late = open({ since: position });
  await rig.clock.settle();
  const { lostCount, isExact } = late.take();
  assert.equal([lostCount > 8_000, isExact], [true, true]);
  journal.push({ kind: "dropped", firstIndex: 1, lastIndex: 9 });
  const tooLate = open({ since: position });
  await rig.clock.settle();
  assert.is(tooLate.take().isExact, false);
  second.close();
});

test("cluster.missing lists the programs that a node lacks for its timers", async () => {
  const service = new ServiceRig();
  const api = openApi(service.runtime, { targets: ["task", "command"] });
  for (let n = 0; n < 12; n++) {
    await service.rig.settle(schedule(api, `backup ${n}`, { every: "1h", command: ["/no/such/program"] }));
  }
  await service.rig.settle(schedule(api, "mail", mail));
  const [node] = ((await service.call("cluster.missing")) as PrerequisiteReport).nodes;
  assert.ok(node !== undefined);
  const { count, timers } = node;
  assert.equal([count, timers.length], [12, 10]);
  assert.equal(timers[0], { timerId: "backup 0", missing: "program /no/such/program not found" });
  api.close();
});

test("metrics() doesn't count jitter as lateness", async () => {
  const { api, rig } = open();
  await rig.settle(schedule(api, "spread", { every: "1h", jitter: "30m", task: "mail" }));
  const timer = rig.view("spread");
  const jitter = ((timer.nextRunAtMs ?? 0) - timer.createdAtMs) % 3_600_000;
  assert.ok(jitter > 1_000, "the first run is jittered");
  await rig.clock.advance((timer.nextRunAtMs ?? 0) - rig.clock.nowMs());
  const claims = await rig.settle(api.claim({ workerId: "w", tasks: ["mail"], max: 1, waitMs: 0, signal }));
  assert.is(claims.length, 1);
  assert.is(api.metrics().latenessSeconds.sum, 0);
  api.close();
});

test("metrics() and status() count past and current runs", async () => {
  const { api, rig } = open();
  await rig.settle(schedule(api, "a", mail));
  await rig.clock.advance("12s");
  const [claim] = await rig.settle(api.claim({ workerId: "w", tasks: ["mail"], max: 1, waitMs: 0, signal }));
  assert.ok(claim !== undefined);
  assert.equal([api.metrics().runningWithWorkers, api.metrics().runningHere], [1, 0]);
  await rig.clock.advance("3s");
  await rig.settle(api.report("w", undefined, [{ ...claim, outcome: "succeeded" }]));
  const { events, latenessSeconds, attemptSeconds, workersAlive } = api.metrics();
  assert.equal([events.RUN_CLAIMED, events.RUN_SUCCEEDED, workersAlive], [1, 1, 1]);
  assert.equal([latenessSeconds.sum, attemptSeconds.sum], [2, 3]);
  assert.equal([api.status().state, api.status().timers, api.status().workers], ["ready", 1, 1]);
  const items = await api.call("timer.history", { id: "a" }, null);
  assert.equal(
    items.map(({ outcome, workerId, fencingToken }) => [outcome, workerId, fencingToken]),
    [["SUCCEEDED", "w", claim.fencingToken]],
  );
  await rig.clock.advance("12s");
  const [last] = await rig.settle(api.claim({ workerId: "w", tasks: ["mail"], max: 1, waitMs: 0, signal }));
  assert.ok(last !== undefined);
  await rig.settle(api.call("timer.cancel", { id: "a" }, null));
  await rig.settle(
    api.report("w", undefined, [{ ...last, outcome: "failed", error: { name: "Error", message: "no" } }]),
  );
  // The run would have been retried if its timer hadn't been cancelled.
  const { RUN_FAILED, RUN_DEAD, RUN_CANCELLED } = api.metrics().events;
  assert.equal([RUN_FAILED, RUN_DEAD, RUN_CANCELLED], [1, 0, 1]);
});

test("rejects a time filter that is neither a string nor a number", async () => {
  const { api, rig } = open();
  await rig.settle(schedule(api, "a", mail));
  for (const since of [{ toString: 1, valueOf: 1 }, [], true] as never[]) {
    await assertRejects(api.call("timer.list", { since }, null), "KRON_OPTION_INVALID");
    await assertRejects(api.call("timer.history", { id: "a", since }, null), "KRON_OPTION_INVALID");
  }
});

test.run();
