/** What the scenarios for BullMQ, pg-boss, Graphile Worker, and Agenda have in common. */

import { until } from "../../../scripts/harness/deadline.ts";
import type { Kron, TaskOptions } from "../../../src/index.ts";
import type { KronContext } from "./guide.ts";

export const dayMs = 86_400_000;
export const farFuture = new Date("2099-01-01T00:00:00Z");
export const sixtyItems = Array.from({ length: 60 }, (_, index) => index);

export function fail(): never {
  throw new Error("No paper");
}

/** Resolves to `"resolved"`, or to the code of the error. */
export function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => "resolved",
    (error) => error.code,
  );
}

/** Defines the task `mail`, which fails if its payload is `"bad"`. Returns the payloads of its attempts, as they start. */
export function recordMail(kron: Kron, options: TaskOptions = {}): unknown[] {
  const ran: unknown[] = [];
  kron.task("mail", options, ({ payload }) => {
    ran.push(payload);
    if (payload === "bad") fail();
  });
  return ran;
}

/** Lists 60 jobs, and returns the size of each page. */
export async function listPageSizes({ start }: KronContext): Promise<number[]> {
  const kron = await start();
  await kron.enqueueMany(sixtyItems.map((payload) => ({ task: "mail", payload })));

  const first = await kron.jobs.list({ task: "mail" });
  const second = await kron.jobs.list({ task: "mail", cursor: first.cursor });
  return [first.items.length, second.items.length];
}

/** Cancels the only timer, and returns the states of those that are still listed. */
export async function listAfterCancel({ start }: KronContext): Promise<string[]> {
  const kron = await start();
  await kron.schedule("report", { task: "mail", cron: "0 9 * * *" });
  await kron.timers.cancel("report");
  return (await kron.timers.list()).items.map((timer) => timer.state);
}

/** Completes one job beside two instances, and returns how many events they emit for it. */
export async function countEvents({ start }: KronContext, store: string): Promise<number> {
  const first = await start({ store, dataDir: undefined, clock: undefined });
  const second = await start({ store, dataDir: undefined, clock: undefined });
  let events = 0;
  for (const kron of [first, second]) kron.on("job:completed", () => void events++);

  recordMail(first);
  await second.enqueue("mail");
  await until(() => events >= 2, "an event in each instance");
  return events;
}

/** Lets a cron timer come due twice while its jobs wait to retry. Returns the minutes from the first job to each. */
export async function runFailingCron({ start, clock }: KronContext): Promise<number[]> {
  const kron = await start();
  const timesMs: number[] = [];
  kron.task("mail", { retry: { base: "1h" } }, ({ scheduledAt }) => {
    timesMs.push(scheduledAt.getTime());
    fail();
  });

  await kron.schedule("report", { task: "mail", cron: "* * * * *", overlap: "allow" });
  await clock.advance("150s");
  return minutesFromFirst(timesMs);
}

export function minutesFromFirst(timesMs: readonly number[]): number[] {
  return timesMs.map((atMs) => (atMs - Math.min(...timesMs)) / 60_000);
}

/** Schedules a reminder, postpones it, and then brings it forward. Returns its postponed time, and what ran. */
export async function moveReminder({ start, clock }: KronContext): Promise<unknown> {
  const kron = await start();
  const ran = recordMail(kron);
  const remind = (payload: string, at: number | Date) => kron.schedule("key", { task: "mail", at, payload });

  await remind("first", clock.nowMs() + dayMs);
  await remind("later", farFuture);
  const postponedToMs = (await kron.jobs.get("key"))?.dueAtMs;

  await remind("now", clock.nowMs());
  await clock.advance("1s");
  return { postponedToMs, ran };
}
