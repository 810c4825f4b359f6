/**
 * Random sequences of calls on a few IDs. The queue is paused except during `run`, so no call races with a handler,
 * and a seed has only one correct trace.
 */

import { until } from "../../scripts/harness/deadline.ts";
import { Seeded, seedFromEnvironment } from "../support/seeded.ts";
import type { JobOptions, JobView } from "../support/shipped.ts";
import { createOrder, type Order } from "./tasks.ts";
import { futureDate, type Script, type ScriptContext } from "./trace.ts";

interface Step extends ScriptContext {
  readonly random: Seeded;
  readonly task: (typeof tasks)[number];
  readonly id: string;
  readonly payload: Order;
  readonly at: Date;
  readonly options: JobOptions;
}

/** Whatever an operation returns is compared. Its use of `random` mustn't depend on a response. */
type Operations = Readonly<Record<string, (step: Step) => Promise<unknown>>>;

const tasks = ["serial", "ordered"] as const;
const ids = ["a", "b"];
const stepCount = 12;

/** The calls that can go through the outbox. */
const writes: Operations = {
  enqueue: ({ writer, task, payload, id, options }) => writer.enqueue(task, payload, { id, ...options }),
  delay: ({ writer, task, payload, id, at, options }) => writer.enqueue(task, payload, { id, at, ...options }),
  merge: ({ writer, task, payload, id, options }) =>
    writer.enqueue(task, payload, { id, unique: "waiting", ...options }),
  rerun: ({ writer, task, payload, id, options }) =>
    writer.enqueue(task, payload, { id, unique: "unfinished", ...options }),
  debounce: ({ writer, task, payload, id }) => writer.enqueue(task, payload, { id, debounce: "1h" }),
  throttle: ({ writer, task, payload, id }) => writer.enqueue(task, payload, { id, throttle: "1h" }),

  // Only an ordered queue promises a place in line to a job with a generated ID.
  append: ({ writer, task, payload }) =>
    writer.enqueue(task, payload, task === "ordered" ? {} : { id: `job-${payload.number}` }),

  enqueueMany({ writer, task, payload, random }) {
    const unique = random.pick([undefined, "unfinished", "waiting"] as const);
    const orders = [1, 2, 3].map((offset) => createOrder(payload.number + offset));
    return writer.enqueueMany(orders.map((order) => ({ task, payload: order, id: random.pick(ids), unique })));
  },

  scheduleOnce: ({ writer, task, payload, id, at }) => writer.schedule(id, { task, payload, at }).then(withoutTimer),
  schedule: ({ writer, task, payload, random }) =>
    writer.schedule("timer", { task, payload, every: random.pick(["30d", "60d"]) }).then(withoutTimer),
  scheduleByCalendar({ writer, task, payload, random }) {
    const calendar = { every: random.pick(["2w", "1mo"]), starts: "2096-01-31T09:00", timezone: "Europe/Rome" };
    const ends = random.pick([undefined, "2020-01-01T00:00", "2096-06-30T23:59"]);
    return writer.schedule("timer", { task, payload, ...calendar, ends }).then(withoutTimer);
  },
};

/** The calls that could overtake a write. */
const calls: Operations = {
  get: ({ kron, id }) => kron.jobs.get(id),
  count: ({ kron, random }) => kron.jobs.count({ state: random.pick(["waiting", "scheduled"] as const) }),
  list,
  run,

  update: ({ kron, id, payload }) => kron.jobs.update(id, { payload }),
  move: ({ kron, id, at }) => kron.jobs.update(id, { at }),
  promote: ({ kron, id }) => kron.jobs.promote(id),
  // A signaled job would reject later writes, which the outbox reports differently. A script covers that.
  signalAndCancel: async ({ kron, id }) => [await kron.jobs.signal(id, "approval"), await kron.jobs.cancel(id)],
  prioritize: ({ kron, id, random }) => kron.jobs.prioritize(id, { priority: random.int(-2, 2) }),
  pause: ({ kron, id }) => kron.jobs.pause(id),
  resume: ({ kron, id }) => kron.jobs.resume(id),
  retry: ({ kron, id }) => kron.jobs.retry(id),
  startOver: ({ kron, id }) => kron.jobs.retry(id, { startOver: true }),
  editAndStartOver: ({ kron, id, payload }) => kron.jobs.update(id, { payload }, { startOver: true }),
  cancel: ({ kron, id }) => kron.jobs.cancel(id),
  remove: ({ kron, id }) => kron.jobs.remove(id),

  cancelByIds: ({ kron, id }) => kron.jobs.cancelMany({ ids: [id] }),
  cancelByTask: async ({ kron, task }) => (await kron.jobs.cancelMany({ task })).changedCount,
  clear: ({ kron, task }) => kron.queue(task).clear(),

  getTimer: ({ kron }) => kron.timers.get("timer"),
  changeItem: ({ kron, random }) => kron.timers[random.pick(["pause", "resume", "cancel", "remove"] as const)]("timer"),
};

/** Returns `count` sequences, or only the one that `KRON_SEED` names. */
export function createSequences(count: number): Record<string, Script> {
  const length = process.env.KRON_SEED === undefined ? count : 1;
  const seeds = Array.from({ length }, (_, index) => seedFromEnvironment() + index);
  return Object.fromEntries(seeds.map((seed) => [`KRON_SEED=${seed}`, (context) => runSequence(context, seed)]));
}

/** Leaves out the timer that a `Client` also returns from `schedule`. */
export function withoutTimer({ id, action }: { readonly id: string; readonly action: string }): unknown {
  return { id, action };
}

async function runSequence(context: ScriptContext, seed: number): Promise<void> {
  const { kron, note, tick } = context;
  const random = new Seeded(seed);
  const task = random.pick(tasks);
  await note(`pause ${task}`, kron.queue(task).pause());

  for (let index = 0; index < stepCount; index++) {
    const [name, operation] = random.pick(Object.entries(random.chance(0.5) ? writes : calls));
    const id = random.pick(ids);
    const payload = createOrder(index * 10, random.chance(0.2));
    const options = random.pick<JobOptions>([
      {},
      { tags: [`step:${index}`] },
      { expireAfter: "1d" },
      task === "ordered" ? {} : { priority: random.int(-2, 2) },
    ]);

    const at = futureDate(random.int(1, 3));
    await note(`${name} ${id}`, operation({ ...context, random, task, id, payload, at, options }));
    tick?.();

    // Half of the steps should find jobs that have already run.
    if ((index + 1) % (stepCount / 2) === 0) await note("run", run({ ...context, task }));
  }

  await note("list", list(context));
}

/** Runs the jobs that are due, and returns the order in which every job so far has started. */
async function run({ kron, task, starts, tick }: ScriptContext & Pick<Step, "task">): Promise<unknown> {
  const { items } = await kron.jobs.list({ state: "waiting" });
  if (items.length === 0) return starts;

  await kron.queue(task).resume();
  await Promise.all(items.map((job) => waitForRun(kron, job)));
  await kron.queue(task).pause();

  tick?.();
  return starts;
}

/** `finished` would also wait for a follow-up, which may have been debounced for an hour. */
async function waitForRun(kron: ScriptContext["kron"], { id, followUp }: JobView): Promise<unknown> {
  if (followUp === undefined) return kron.jobs.finished(id);

  const isDue = async () => ["waiting", "running"].includes((await kron.jobs.get(id))?.state ?? "");
  return until(async () => !(await isDue()), `${id} has run`);
}

async function list({ kron }: ScriptContext): Promise<unknown> {
  const state = ["scheduled", "waiting", "paused", "completed", "dead", "cancelled"] as const;
  const numberOf = ({ payload }: JobView): number => (payload as Order).number;
  return (await kron.jobs.list({ state })).items.toSorted((a, b) => numberOf(a) - numberOf(b));
}
