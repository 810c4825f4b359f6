/** Apps and command lines that were written for pm2. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { suite } from "../support/suite.ts";

const test = suite("supervisor/habits");

test("each instance has its NODE_APP_INSTANCE, and is ended by the signal to which it listens", async () => {
  const folder = scratchDirectory();
  writeFileSync(
    join(folder, "app.cjs"),
    `const instance = process.env.NODE_APP_INSTANCE;
    const save = (signal) => { console.log("saved at", signal); process.exit(); };
    process.on("SIGINT", save);
    // As the package signal-exit does it.
    globalThis[Symbol.for("signal-exit emitter")] = { count: 1 };
    const waits = (signal) => process.listenerCount(signal) === 1 && process.exit();
    for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, waits);
    setImmediate(() => {
      if (instance === "1") process.on("SIGTERM", save);
      if (instance === "2") process.off("SIGINT", save);
      console.log("instance", instance);
    });
    setInterval(() => {}, 1_000);`,
  );
  const run = new KronProcess(["supervise", "app.cjs", "-i", "3"], { cwd: folder });
  for (const instance of [0, 1, 2]) await run.printed(new RegExp(`app-${instance} . instance ${instance}`));
  run.child.kill("SIGTERM");
  await run.ended();
  assert.equal(run.stdout.match(/.*saved.*/g)?.sort(), ["app-0 | saved at SIGINT", "app-1 | saved at SIGTERM"]);
  assert.not.match(run.stderr, "SIGKILL");
});

test.run();
