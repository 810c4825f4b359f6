import { type EventEmitter, once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDirectory } from "../../bin/command-line.ts";
import { guideSuite, importPeer, type PeerContext } from "./guide.ts";
import { Calls, kronDays, peerDays } from "./timers.ts";

const test = guideSuite("bree");

interface Bree extends EventEmitter, Record<"start" | "run" | "stop", (name?: string) => Promise<void>> {
  readonly config: { readonly jobs: readonly { readonly interval: unknown }[] };
  readonly timeouts: Map<string, unknown>;
  readonly workers: Map<string, unknown>;
}

const packages = ["bree@9.2.9"];
const { default: BreeClass } = await importPeer<{ default: new (options: object) => Bree }>(packages, "bree");
const { default: later } = await importPeer<{
  default: { date: { UTC(): void }; schedule(interval: unknown): { next(count: 1, from: Date): Date } };
}>(packages, "@breejs/later");

test.scenario("a start delay runs on each boot, if it's scheduled after start()", {
  quotes: ["Schedule it after `start()`, or it only ever runs once"],
  async peer(context) {
    const ran = [];
    for (const _ of [1, 2]) {
      const { messages } = await startBree(context, { timeout: 10 }, 'parentPort.postMessage("after")');
      ran.push(...(await messages.first(1)));
    }
    return ran;
  },
  async kron({ create, clock }) {
    const ran: string[] = [];
    for (const _ of [1, 2]) {
      const kron = create();
      await kron.schedule("before", { after: "5m" }, () => ran.push("before"));
      await kron.start();
      await kron.schedule("after", { after: "10m" }, () => ran.push("after"));
      await clock.advance("1h");
      await kron.shutdown();
    }
    return ran;
  },
  difference: { peer: ["after", "after"], kron: ["before", "after", "after"] },
});

test.scenario("both day fields must match", {
  quotes: ['| `cron` | `cron`, with `dayMatch: "and"` |'],
  async peer(context) {
    const { bree } = await startBree(context, { cron: "0 0 1-7 * 1" }, "");
    later.date.UTC();
    return [peerDays((from) => later.schedule(bree.config.jobs[0]?.interval).next(1, from))];
  },
  kron: (context) => kronDays(context, { cron: "0 0 1-7 * 1", dayMatch: "and" }),
  both: [["01-05", "02-02", "03-02"]],
});

test.scenario("a date in the past is skipped", {
  quotes: ['To skip a date in the past, add `expireAfter: "1m"`'],
  async peer(context) {
    const { bree } = await startBree(context, { date: new Date(Date.now() - 3_600_000) }, "");
    return bree.timeouts.size + bree.workers.size;
  },
  async kron({ create, clock }) {
    const calls = new Calls();
    const kron = create();
    await kron.schedule("job", { at: clock.nowMs() - 3_600_000, expireAfter: "1m" }, calls.note);
    await kron.start();
    await clock.advance("1h");
    return calls.count;
  },
  both: 0,
});

test.scenario("a second run is ignored, and stopping cancels the job until the next boot", {
  quotes: ['With `overlap: "skip"`, it ignores a running job', "`kron.timers.cancel(id, { abort: true })`"],
  async peer(context) {
    const code = `parentPort.once("message", () => { parentPort.postMessage("aborted"); process.exit(0); });
      parentPort.postMessage("started");`;
    const seen = [];
    for (const _ of [1, 2]) {
      const { bree, messages } = await startBree(context, { interval: "1h", timeout: false }, code);
      for (const _ of [1, 2]) await bree.run("job");
      await messages.first(1);
      await bree.stop("job");
      seen.push(...messages.values);
    }
    return seen;
  },
  async kron({ create }) {
    const calls = new Calls();
    for (const before of [0, 2]) {
      const kron = create({ clock: undefined });
      await kron.schedule("job", { every: "1h", overlap: "skip" }, async ({ signal }) => {
        calls.note("started");
        await once(signal, "abort");
        calls.note("aborted");
      });
      await kron.start();
      for (const _ of [1, 2]) await kron.timers.trigger("job");
      await calls.first(before + 1);
      await kron.timers.cancel("job", { abort: true });
      await calls.first(before + 2);
      await kron.shutdown();
    }
    return calls.values;
  },
  both: ["started", "aborted", "started", "aborted"],
});

test.scenario("a job's messages reach the app", {
  quotes: ['`kron.on("log", …)`. Call `log.info` instead of `postMessage`'],
  peer: async (context) => (await startBree(context, {}, 'parentPort.postMessage("halfway")')).messages.first(1),
  async kron({ start }) {
    const messages = new Calls();
    const kron = await start({ clock: undefined });
    kron.on("log", ({ message }) => messages.note(message));
    await kron.schedule("job", { after: 0, module: writeJob('export default ({ log }) => log.info("halfway");') });
    return messages.first(1);
  },
  both: ["halfway"],
});

test.scenario("process.exit(0) is a crash in Kron", {
  quotes: ["**Delete `process.exit()` from your jobs.**"],
  async peer(context) {
    const { bree, errors } = await startBree(context, {}, "process.exit(0);");
    await once(bree, "worker deleted");
    return { errors: errors.count };
  },
  async kron({ start }) {
    const attempts = new Calls();
    const kron = await start({ clock: undefined });
    kron.on("job:failed", ({ attempt }) => attempts.note(attempt));
    await kron.schedule("job", { after: 0, module: writeJob("export default () => process.exit(0);") });
    return { failedAttempts: await attempts.first(2) };
  },
  difference: { peer: { errors: 0 }, kron: { failedAttempts: [1, 2] } },
});

test.run();

function writeJob(code: string): string {
  const path = join(scratchDirectory(), "job.mjs");
  writeFileSync(path, `import { parentPort } from "node:worker_threads"; ${code}`);
  return path;
}

async function startBree({ defer }: PeerContext, options: object, code: string) {
  const [messages, errors] = [new Calls(), new Calls()];
  const bree = new BreeClass({
    root: false,
    logger: false,
    jobs: [{ name: "job", path: writeJob(code), ...options }],
    workerMessageHandler: ({ message }: { readonly message: unknown }) => messages.note(message),
    errorHandler: errors.note,
  });
  defer(() => bree.stop());
  await bree.start();
  return { bree, messages, errors };
}
