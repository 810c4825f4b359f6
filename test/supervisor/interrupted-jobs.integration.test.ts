/** Jobs that outlast the drain of a reload or restart. To them, it's the same as a SIGTERM without a supervisor. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is } from "uvu/assert";
import { freePort } from "../../scripts/harness/free-port.ts";
import { kron, scratchDirectory } from "../bin/command-line.ts";
import { libraryPath } from "../support/library-path.ts";
import { suite } from "../support/suite.ts";
import { killAllSupervisors, Supervised } from "./supervised.ts";

const test = suite("jobs that outlast a deploy", 120_000);

/** The job's payload says how it reacts to its signal. Its third attempt succeeds. */
const appSource = (startOptions: string, extra = ""): string => `
  import { once } from "node:events";
  import { createServer } from "node:http";
  import { kron } from ${JSON.stringify(libraryPath)};
  kron.task("export", { retry: { maxAttempts: 1, maxInterruptions: 1 } }, async ({ payload, signal, attempt }) => {
    console.log("started", attempt);
    if (attempt === 3) return "exported";
    if (payload === "block") for (;;);
    await once(payload === "ignore" ? new EventTarget() : signal, "abort");
    await new Promise(setImmediate);
    console.log("cleaned up", attempt, signal.reason.code);
    throw signal.reason;
  });
  await kron.start(${startOptions});
  ${extra}`;

for (const [command, reaction, startOptions] of [
  ["reload", "clean up", "{}"],
  ["restart", "clean up", "{ signals: true }"],
  ["reload", "ignore", "{ signals: true }"],
  ["reload", "block", "{}"],
] as const) {
  test(`a job that will ${reaction} survives kron ${command} twice, after start(${startOptions})`, async () => {
    const { supervised } = await supervise(appSource(startOptions));
    const attached = await supervised.kron();
    await attached.enqueue("export", reaction, { id: "job", retry: { maxAttempts: 1, maxInterruptions: 1 } });

    for (const attempt of [1, 2]) {
      await supervised.line(new RegExp(`started ${attempt}`));
      is(kron([command, "--data-dir", supervised.dataDir]).exitCode, 0);
      if (reaction === "clean up") await supervised.line(new RegExp(`cleaned up ${attempt} KRON_STOPPED`));
    }

    is((await attached.jobs.finished("job")).result, "exported");
    const events = supervised.lines.flatMap((line) => /started \d|killing it/.exec(line) ?? []);
    // A blocked process keeps its job until it's killed, so that two attempts never overlap.
    const gap = reaction === "block" ? ["killing it"] : [];
    if (reaction !== "clean up") equal(events, ["started 1", ...gap, "started 2", ...gap, "started 3"]);
    await supervised.stop();
    supervised.assertHealthy();
  });
}

test("a rejected release gives back the job that it had taken", async () => {
  const listen = `createServer().listen(${await freePort()}, "127.0.0.1");`;
  const withoutTask = appSource("{}", listen).replace('"export"', '"unused"');
  const { supervised, script } = await supervise(withoutTask, "--ready-timeout", "8s");
  await (await supervised.kron()).enqueue("export", "clean up");

  // This release has the task, but never listens.
  writeFileSync(script, appSource("{}"));
  is(kron(["reload", "--data-dir", supervised.dataDir]).exitCode, 1);
  await supervised.line(/cleaned up 1 KRON_STOPPED/);
  await supervised.stop();
});

test.after(killAllSupervisors);
test.run();

async function supervise(source: string, ...flags: string[]): Promise<{ supervised: Supervised; script: string }> {
  const directory = scratchDirectory();
  const script = join(directory, "app.mjs");
  writeFileSync(script, source);
  const supervised = Supervised.start("x", ["--drain", "2s", ...flags], { directory, script });
  await supervised.line(/is ready/);
  return { supervised, script };
}
