/** `kron status` and `kron logs` with a supervised app. */

import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { kron, kronJson, scratchDirectory } from "../bin/command-line.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { libraryPath } from "../support/library-path.ts";
import { suite } from "../support/suite.ts";
import { killAllSupervisors, Supervised } from "./supervised.ts";

const test = suite("supervisor logs");

test("ps lists the supervisor and its instances, and logs follows their output across a rotation", async () => {
  const directory = scratchDirectory();
  const script = join(directory, "talker.mjs");
  writeFileSync(script, `for (let i = 0; i < 30; i++) console.log("line", i);\nsetInterval(() => {}, 1_000);\n`);
  const supervised = Supervised.start("x", [], { directory, script });
  const dataDirArgs = ["--data-dir", supervised.dataDir];
  await supervised.line(/line 29/);
  const { processes } = kronJson(["status", ...dataDirArgs]) as {
    processes: { name: string; pid: number; rssBytes: number }[];
  };
  assert.equal(
    processes.map(({ name, rssBytes }) => [name, rssBytes > 0]),
    [
      ["supervisor", true],
      ["app-0", true],
    ],
  );
  assert.match(
    kron(["status", ...dataDirArgs]).stdout,
    /^NAME +PID +STATE .*\nsupervisor +\d+ +running .*\napp-0 +\d+ /,
  );
  assert.is(kron(["logs", "-n", "2", ...dataDirArgs]).stdout, "line 28\nline 29\n");
  const path = join(supervised.dataDir, "logs", "app.log");
  const follower = new KronProcess(["logs", "-f", "-n", "1", ...dataDirArgs]);
  await follower.waitForStdout(/line 29/);
  writeFileSync(path, "after\n", { flag: "a" });
  renameSync(path, `${path}.1`);
  writeFileSync(path, "in the new file\n");
  await follower.waitForStdout(/after\nin the new file\n/);
  follower.child.kill();
  await follower.exited();
  assert.not.match(follower.stdout, /line 28/);
  await supervised.stop();
});

test("under journald, the supervisor and the app's Kron log plain text with priority prefixes", async () => {
  const directory = scratchDirectory();
  const script = join(directory, "charge.mjs");
  writeFileSync(
    script,
    `import { Kron } from ${JSON.stringify(libraryPath)};
    const kron = new Kron({ dataDir: ${JSON.stringify(join(directory, "own"))} });
    kron.schedule("charge", { after: "1ms", retry: false }, () => { throw new Error("no such card"); });
    await kron.start();
    console.log("app", process.pid, "generation");`,
  );
  const supervised = Supervised.start("x", [], { directory, script, environment: { KRON_LOG_FORMAT: "journal" } });
  await supervised.line(/^<6>kron: supervising /);
  await supervised.line(/^<4>app-0 ! charge: attempt 1 of 1 failed, giving up: Error: no such card \(charge\.mjs:3\)/);
  assert.match(kron(["logs", "--data-dir", supervised.dataDir]).stdout, /^charge: attempt 1 of 1 failed/m);
  await supervised.line(/generation/);
  process.kill(supervised.appPid, "SIGKILL");
  await supervised.line(/^<4>kron: app-0 was killed by SIGKILL/);
  await supervised.stop();
});

test("a second app on the same data directory gets a hint to use its own", async () => {
  const supervised = await Supervised.ready();
  const script = join(supervised.directory, "mail.mjs");
  writeFileSync(script, "");
  const { exitCode, stderr } = kron(["supervise", script, "--data-dir", supervised.dataDir]);
  assert.is(exitCode, 5);
  const options = /kron supervise \S+ (--data-dir \S+)/.exec(stderr)?.[1]?.split(" ") ?? [];
  assert.equal(options, ["--data-dir", ".kron-mail"]);
  await supervised.stop();
});

test.after(killAllSupervisors);
test.run();
