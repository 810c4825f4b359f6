/** Pausing one task of a shared queue. The differential test runs it in every deployment mode. */

import { equal, is, match, ok } from "uvu/assert";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import type { QueueEvent } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { kronAsync } from "../../bin/kron-process.ts";
import { codeOf, createKron, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("pausing a task");

/** An app that can be deployed repeatedly, and that records the jobs that it starts. */
function createApp(dataDir = freshDirectory()) {
  const clock = new VirtualClock();
  const started: string[] = [];

  const deploy = async (transcodeQueue = "media") => {
    const kron = createKron({ clock, dataDir });
    for (const name of new Set(["media", transcodeQueue])) kron.queue(name, { concurrency: 1 });
    kron.task("thumbnail", { queue: "media" }, ({ payload }) => void started.push(`${payload}`));
    const transcode = kron.task(
      "transcode",
      { queue: transcodeQueue },
      ({ payload }) => void started.push(`${payload}`),
    );
    await kron.start();
    return { kron, transcode, media: kron.queue("media") };
  };
  return { clock, started, deploy };
}

test("holds the task's future jobs, says why, and lets the queue's other tasks run", async () => {
  const { clock, started, deploy } = createApp();
  const { kron, transcode, media } = await deploy();
  const events: QueueEvent[] = [];
  kron.on("queue", (event) => events.push(event));

  const { changed, queue, taskPause } = await media.pause({ task: transcode, for: "1h", reason: "bad codec" });
  equal([changed, queue.isPaused, taskPause?.reason], [true, false, "bad codec"]);
  equal(queue.pausedTasks, [{ task: "transcode", tenant: null, ...taskPause }]);
  is((await media.pause({ task: "transcode", for: "1m" })).changed, false);

  await kron.enqueue("transcode", "video", { id: "video" });
  await kron.enqueue("thumbnail", "photo");
  await clock.advance("59m");
  equal(started, ["photo"]);
  match((await kron.jobs.get("video"))?.delayedBy ?? "", /^task "transcode" is paused until .*: bad codec$/);
  const { delays } = await internalsOf(kron).execute("job.explain", { id: "video" }, null);
  equal(
    delays?.map((delay) => delay.kind === "pause" && delay.scope),
    ["task"],
  );
  equal((await kron.health()).issues, []);

  await clock.advance("1m");
  equal(started, ["photo", "video"]);
  equal(
    events.map(({ type, queue, task }) => `${type} ${queue} ${task}`),
    ["QUEUE_PAUSED media transcode", "QUEUE_RESUMED media transcode"],
  );
  await kron.shutdown();
});

test("survives a restart, follows the task to another queue, and is reported once it's forgotten", async () => {
  const { clock, started, deploy } = createApp();
  const first = await deploy();
  await first.media.pause({ task: "transcode" });
  await first.kron.enqueue("transcode", "video");
  await first.kron.shutdown();

  const { kron, media } = await deploy("video");
  await kron.enqueue("thumbnail", "photo");
  await clock.advance("61m");
  equal([started, (await media.status()).pausedTasks], [["photo"], undefined]);
  equal(
    (await kron.health()).issues.map(({ kind, filter }) => [kind, filter]),
    [["task-paused", { queue: "video", state: "waiting", task: "transcode" }]],
  );

  is((await kron.queue("video").resume()).changed, false);
  ok((await kron.queue("video").resume({ task: "transcode" })).changed);
  await clock.advance(0);
  equal(started, ["photo", "video"]);
  await kron.shutdown();
});

test("a tenant's pause covers only its jobs, and it can't end a shared one", async () => {
  const { clock, started, deploy } = createApp();
  const { kron, media } = await deploy();
  const [acme, globex] = [kron.tenant("acme"), kron.tenant("globex")];

  await acme.queue("media").pause({ task: "transcode" });
  await acme.enqueue("transcode", "acme");
  await globex.enqueue("transcode", "globex");
  await clock.advance("1m");
  equal([started, (await globex.queue("media").status()).pausedTasks], [["globex"], undefined]);

  await media.pause({ task: "transcode" });
  ok((await acme.queue("media").resume({ task: "transcode" })).taskPause);
  await clock.advance("1m");
  equal(started, ["globex"]);

  await media.resume({ task: "transcode" });
  await clock.advance(0);
  equal(started, ["globex", "acme"]);
  await kron.shutdown();
});

test("gives back the jobs that were claimed ahead", async () => {
  const kron = createKron({ dataDir: freshDirectory() });
  const media = kron.queue("media", { concurrency: 1 });
  let startCount = 0;
  let onPaused = (): void => undefined;
  const paused = new Promise<void>((resolve) => {
    onPaused = resolve;
  });
  kron.task("thumbnail", { queue: "media" }, () => undefined);
  kron.task("transcode", { queue: "media" }, async () => {
    startCount += 1;
    if (startCount === 200) await media.pause({ task: "transcode" }).then(onPaused);
  });
  await kron.start();
  await kron.enqueueMany(Array.from({ length: 1_000 }, () => ({ task: "transcode" })));

  await paused;
  await (await kron.enqueue("thumbnail", null)).result();
  equal([startCount, (await media.counts()).waiting], [200, 800]);
  await kron.shutdown();
});

test.slow("the CLI pauses and resumes it, also while Kron is stopped", async () => {
  const flags = ["media", "--task", "transcode", "--data-dir", freshDirectory()];
  const { clock, deploy } = createApp(flags.at(-1));
  const { kron } = await deploy();
  // `start()` doesn't wait for the queues to be logged.
  await clock.advance("1s");
  await kron.shutdown();

  const pause = await kronAsync(["queue", "pause", ...flags, "--reason", "bad codec"]);
  is(pause.stdout, 'task "transcode" in queue "media" is paused until resumed: bad codec\n', pause.stderr);
  match((await kronAsync(["queue", "list", ...flags.slice(-2)])).stdout, /media +1 task paused/);
  is((await kronAsync(["queue", "resume", ...flags])).stdout, 'task "transcode" in queue "media" resumed\n');
});

test("refuses a call that wouldn't pause what was meant", async () => {
  const { kron, media } = await createApp().deploy("video");
  for (const options of [
    { task: undefined },
    { task: "thumbnial" },
    { task: "transcode" },
    { task: "thumbnail", group: "a" },
  ]) {
    is(await codeOf(() => media.pause(options)), "KRON_OPTION_INVALID");
    is(await codeOf(() => media.resume(options)), "KRON_OPTION_INVALID");
  }
  is((await media.status()).isPaused, false);
  await kron.shutdown();
});

test.run();
