/** Checks that migrated data shows what its own release did, and that its work finishes. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { type HistoryEntry, Kron } from "../../support/shipped.ts";
import { frozenOptions, runCli } from "../frozen-data.ts";
import { farFuture, largePayload, richPayload, type Shown, toJson, years } from "./shown.ts";

type Fields = Readonly<Record<string, unknown>>;
export type Location = { readonly dataDir: string } | { readonly store: string };

/** What each handler was called with, by job or timer. */
type Calls = Map<string, { readonly idempotencyKey: string; readonly cursor: unknown }>;

const timerIds = ["once", "report", "broken", "tick", "nightly", "retired"];
const jobFields = ["payload", "createdAtMs", "priority", "group", "tags"];
const timerFields = `payload createdAtMs nextRunAtMs lastScheduledAtMs lastFinishedAtMs lastDurationMs lastOutcome
  succeededCount deadCount missedCount skippedCount`.split(/\s+/);
const rowFields =
  `outcome runId isManual scheduledAtMs lastScheduledAtMs count dueAtMs startedAtMs finishedAtMs durationMs
  attempts missedCount result reason`.split(/\s+/);

/** The releases had different names for these. */
const states: Readonly<Record<string, string>> = {
  done: "completed",
  null: "completed",
  dead: "dead",
  cursor: "dead",
  dismissed: "dismissed",
  cancelled: "cancelled",
  later: "scheduled",
  medium: "scheduled",
  large: "scheduled",
  paused: "paused",
  retrying: "retrying",
  held: "waiting",
  blocked: "blocked",
  once: "completed",
  tick: "paused",
  nightly: "paused",
  retired: "cancelled",
};

const payloads: Fields = {
  later: richPayload,
  medium: largePayload.slice(0, 400),
  large: largePayload,
  paused: 8,
  retrying: 9,
  running: 10,
  dead: largePayload,
};

export function flagsOf(location: Location): string[] {
  return "store" in location ? ["--store", location.store] : ["--data-dir", location.dataDir];
}

export async function checkMigrated(location: Location, shownPath: string): Promise<void> {
  const shown = JSON.parse(readFileSync(shownPath, "utf8")) as Shown;
  const kron = new Kron({ ...frozenOptions, ...location });
  try {
    const calls = await startApp(kron, shown);
    await checkShown(kron, shown);
    await finishWork(kron, shown, calls);
  } finally {
    await kron.shutdown();
  }
  await runCli("doctor", ...flagsOf(location));
}

/** Declares what the old app did, except that every handler now succeeds. */
async function startApp(kron: Kron, { hasTasks }: Shown): Promise<Calls> {
  const calls: Calls = new Map();
  const handler = ({
    idempotencyKey,
    payload,
    cursor,
  }: {
    idempotencyKey: string;
    payload: unknown;
    cursor?: unknown;
  }) => {
    calls.set(idempotencyKey.split(":")[0] as string, { idempotencyKey, cursor });
    return { got: payload };
  };

  for (const task of ["echo", "fails", "backoff", "hangs", "pages", "held"]) kron.task(task, handler);
  const declared = [
    kron.schedule("once", { after: "1ms" }, handler),
    kron.schedule("report", { every: years, payload: { to: "ada" } }, handler),
    kron.schedule("broken", { every: years, retry: { maxAttempts: 1 }, history: { count: 50 } }, handler),
  ];
  for (const [id, payload] of hasTasks ? [] : Object.entries(payloads)) {
    const when = ["retrying", "running", "dead"].includes(id) ? { after: "1ms" } : { at: farFuture };
    declared.push(kron.schedule(id, { ...when, payload }, handler));
  }

  await Promise.all([kron.start(), ...declared]);
  return calls;
}

async function checkShown(kron: Kron, shown: Shown): Promise<void> {
  for (const [id, { status, history }] of Object.entries(shown.timers)) {
    // This one was interrupted, so the start has already changed it.
    if (id === "running") continue;

    const isTimer = timerIds.includes(id);
    const view = await (isTimer ? kron.timers.get(id) : kron.jobs.get(id));
    assertSame(view, status, isTimer ? timerFields : jobFields, id);
    if (id in states) assert.equal(view?.state, states[id], id);

    const dueAtMs = status?.nextRetryAtMs ?? status?.nextRunAtMs;
    if (!isTimer) assertSame(view, { dueAtMs }, ["dueAtMs"], id);
    checkHistory(await (isTimer ? kron.timers.history(id) : kron.jobs.history(id)), history, id);
  }

  // Before there were queues, only `schedule` could delay a task's job, so that's still a timer too.
  if (shown.hasTasks && shown.queues.length === 0) assert.equal((await kron.timers.get("later"))?.state, "scheduled");

  assert.equal((await kron.jobs.get("retrying"))?.error?.code, "E_DOWN");
  assert.equal((await kron.timers.get("broken"))?.lastError?.code, "E_DOWN");
  assert.deepEqual(JSON.parse(toJson(await kron.pauses())).map(pauseOf), shown.pauses.map(pauseOf));

  for (const queue of shown.queues) {
    const held = (await kron.queues()).find(({ name }) => name === "held");
    assertSame(held, queue, ["pause", "override", "limits"], "the held queue");
    assert.deepEqual([held?.pause?.reason, held?.limits.concurrency], ["outage", 3]);
  }
}

function pauseOf({ sinceMs, reason }: Fields): unknown {
  return { sinceMs, reason };
}

function checkHistory(rows: readonly Omit<HistoryEntry, "timerId">[], shown: readonly Fields[], id: string): void {
  assert.equal(rows.length, shown.length, `the number of rows of ${id}`);

  for (const [at, row] of rows.entries()) {
    const failures = shown[at]?.failures as readonly Fields[];
    // Views no longer say that a job was cancelled along with its timer.
    const reason =
      shown[at]?.reason === "timer-cancelled" && row.reason === "requested" ? row.reason : shown[at]?.reason;
    assertSame(row, { ...shown[at], reason }, rowFields, `row ${at} of ${id}`);
    assert.equal(row.failures.length, failures.length);

    for (const [number, failure] of row.failures.entries()) {
      assertSame(failure, failures[number], ["attempt", "outcome", "endedAtMs", "durationMs"], `a failure of ${id}`);
      assertSame(
        failure.error,
        failures[number]?.error as Fields,
        ["name", "message", "stack", "code"],
        `an error of ${id}`,
      );
    }
  }
}

/** Compares the fields that the old release had. */
function assertSame(actual: unknown, shown: Fields | undefined, names: readonly string[], label: string): void {
  const fields = JSON.parse(toJson(actual ?? {})) as Fields;
  for (const name of names) {
    if (shown?.[name] !== undefined)
      assert.deepEqual(
        fields[name],
        shown[name],
        `${label}: ${name} is ${toJson(fields[name])}, not ${toJson(shown[name])}`,
      );
  }
}

async function finishWork(kron: Kron, shown: Shown, calls: Calls): Promise<void> {
  const { jobs } = kron;
  const expectResult = async (id: string, payload: unknown): Promise<void> =>
    assert.equal(toJson((await jobs.finished(id)).result), toJson({ got: payload }), id);

  await kron.resumeAll();
  await jobs.resume("paused");
  await jobs.retry("dead");
  for (const id of ["later", "medium", "large", "paused", "retrying"]) await jobs.promote(id);
  // Its next attempt may be due, or already over.
  await jobs.promote("running").catch(() => undefined);
  for (const [id, payload] of Object.entries(payloads)) await expectResult(id, payload);

  if ("held" in shown.timers) {
    await kron.queue("held").resume();
    await expectResult("held", 11);
  }
  if ("blocked" in shown.timers) {
    await jobs.retry("cursor");
    await expectResult("blocked", 12);
    await expectResult("cursor", 13);
    assert.deepEqual(calls.get("cursor")?.cursor, { page: 7 });
  }

  // Only the last of a timer's failures needs attention.
  const { items: failed } = await jobs.list({ timer: "broken", state: "dead" });
  assert.equal(failed.length, 1);
  await jobs.retry(failed[0]?.id as string);
  await expectResult(failed[0]?.id as string, undefined);

  for (const id of ["dead", "retrying", "running", "broken"])
    assert.equal(calls.get(id)?.idempotencyKey, shown.keys[id]);
  assert.deepEqual(
    ["once", "done", "report", "cancelled"].filter((id) => calls.has(id)),
    [],
  );
}
