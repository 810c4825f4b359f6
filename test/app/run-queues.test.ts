import { equal, is, match } from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import { internalsOf } from "../../src/app/kron-internals.ts";
import { parseRunQueues } from "../../src/core/options/run-queues.ts";
import type { KronOptions } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { deploy, modes, skipReasonOf } from "../support/modes.ts";
import { codeOf, createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("runQueues");

async function startApp(options: KronOptions) {
  const clock = new VirtualClock();
  const kron = createKron({ clock, ...options });
  const started: string[] = [];
  kron.queue("media", { concurrency: 2 });
  kron.task("thumbnail", { queue: "media" }, () => void started.push("thumbnail"));
  for (const task of ["mail", "report"]) kron.task(task, () => void started.push(task));
  await kron.start();
  return { kron, clock, started };
}

test("parses the option, or else the variable as people type it", async () => {
  equal(parseRunQueues(["mail"], "media"), { names: ["mail"], isExcept: false });
  equal(parseRunQueues(undefined, " mail, media,\r"), { names: ["mail", "media"], isExcept: false });
  equal(parseRunQueues(undefined, "-mail"), { names: ["mail"], isExcept: true });
  for (const blank of [undefined, "", " , "]) equal(parseRunQueues(undefined, blank), { names: [], isExcept: true });
  for (const bad of ["mail", ["mail", "-media"], [""], ["-"], [7]])
    is(await codeOf(() => parseRunQueues(bad, undefined)), "KRON_OPTION_INVALID");
});

for (const runQueues of [["mail"], ["-media", "-report"]]) {
  test(`with ${runQueues}, only runs mail, can enqueue the rest, and warns that nobody runs them`, async () => {
    const { kron, clock, started } = await startApp({ runQueues });
    await kron.enqueueMany([{ task: "thumbnail", id: "photo" }, { task: "mail" }]);
    await clock.advance("30s");
    equal([started, (await kron.health()).issues], [["mail"], []]);
    const job = await kron.jobs.get("photo");
    equal([job?.queue, job?.delayedBy], ["media", 'no process handles task "thumbnail"']);

    await clock.advance("2m");
    equal((await kron.health()).issues.map(({ kind, queue }) => `${kind} ${queue}`).sort(), [
      "queue-unserved media",
      "queue-unserved report",
    ]);
    await kron.shutdown();
  });
}

test("warns about a name that isn't a queue, and doesn't need the modules that it leaves out", async () => {
  const warnings: string[] = [];
  const logger = { ...quiet, warn: (_: object, message: string) => void warnings.push(message) };
  await using kron = createKron({ runQueues: ["mial"], logger });
  kron.task("mail", { module: "./not-deployed.js" });
  await kron.start();
  match(warnings.join(), /"mial".*"mail"/);
});

test("a task that's redefined into a queue that's left out stops running", async () => {
  const { kron, clock, started } = await startApp({ runQueues: ["-media"] });
  kron.task("mail", { queue: "media" }, () => void started.push("moved"));
  await kron.enqueue("mail");
  await clock.advance("10s");
  equal(started, []);
  await kron.shutdown();
});

test.slow("a new leader doesn't take a task that an app has stopped for one that it leaves out", async () => {
  const dataDir = freshDirectory();
  await using leader = createKron({ dataDir });
  await using app = createKron({ dataDir, runQueues: ["-video"] });
  const mail = app.task("mail", { concurrency: 2 }, noop);
  for (const task of ["video", "report"]) app.task(task, noop);
  await leader.start();
  await app.start({ attach: true });
  await mail.stop();

  await leader.shutdown();
  await using successor = createKron({ dataDir });
  await successor.start();
  await (await successor.enqueue("report")).result();
  const { unservedQueues } = await internalsOf(successor).execute("process.list", {}, null);
  equal(unservedQueues, ["video"]);
});

for (const mode of modes.filter((each) => skipReasonOf(each) === undefined && !each.endsWith("leader"))) {
  test.slow(`${mode}: leaves a queue's jobs waiting`, async () => {
    const { kron, close } = await deploy(mode, { runQueues: ["mail"] });
    try {
      for (const task of ["video", "mail"]) kron.task(task, () => task);
      const video = await kron.enqueue("video");
      is(await (await kron.enqueue("mail")).result(), "mail");
      equal([(await video.get())?.state, (await kron.queue("video").status()).processCount], ["waiting", 0]);
    } finally {
      await close();
    }
  });
}

test("a star means every queue", () => {
  const all = parseRunQueues(undefined, undefined);
  for (const variable of ["*", " * ", "mail,*"]) equal(parseRunQueues(undefined, variable), all);
  equal(parseRunQueues(["*"], undefined), all);
  equal(parseRunQueues(undefined, "*,-media"), parseRunQueues(undefined, "-media"));
});

test.run();
