/** Which data directory a supervised app's commands, forks, and threads use. */

import { mkdirSync, realpathSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is } from "uvu/assert";
import { programPath, scratchDirectory } from "../bin/command-line.ts";
import { libraryPath } from "../support/library-path.ts";
import { suite } from "../support/suite.ts";
import { killAllSupervisors, Supervised } from "./supervised.ts";

const test = suite("a supervised app's children", 90_000);

const importKron = `const { kron } = await import(${JSON.stringify(libraryPath)});`;

for (const [name, setup] of [
  ["uses Kron", `${importKron} await kron.start();`],
  ["doesn't use Kron", 'process.send("ready"); setInterval(() => undefined, 1000);'],
]) {
  test(`a command acts as it would in a terminal, from an app that ${name}`, async () => {
    const { supervised, directory } = supervise(`${setup}
      for (const cwd of [".", "shop"])
        console.log("uses", JSON.parse(run(cwd, ${JSON.stringify(programPath)}, "enqueue", "mail", "--json")).dataDir);
      console.log("done");`);

    await supervised.line(/\| done/);
    equal(directoriesOf(supervised), [join(directory, ".kron"), join(directory, "shop", ".kron")]);
    await supervised.stop();
  });
}

test("its threads and forks use the supervisor's directory, but a script elsewhere doesn't", async () => {
  const { supervised, directory } = supervise(`${importKron}
    const { Worker, isMainThread } = await import("node:worker_threads");
    const { once } = await import("node:events");
    const [, file, role] = process.argv;
    await kron.start({ attach: role !== "elsewhere" });

    if (role === "x" && isMainThread) {
      console.log(run(".", file, "fork") + run("shop", file, "elsewhere"));
      process.chdir("shop");
      await once(new Worker(file), "exit");
    } else {
      console.log("uses", (await kron.runtime()).dataDir, role ?? "thread");
      await kron.shutdown();
    }`);

  await supervised.line(/\| uses \S+ thread/);
  equal(directoriesOf(supervised), [supervised.dataDir, join(directory, "shop", ".kron"), supervised.dataDir]);
  await supervised.stop();
});

test("a supervisor refuses --data-dir beside KRON_STORE, rather than ignore the store", async () => {
  const { supervised } = supervise(`${importKron} await kron.start();`, {
    KRON_STORE: "postgres://127.0.0.1:1/unused",
  });
  is((await supervised.exited).code, 2);
  await supervised.line(/KRON_STORE is set/);
});

test.after(killAllSupervisors);
test.run();

/** The app can call `run(cwd, ...nodeArguments)`. */
function supervise(source: string, environment = {}): { supervised: Supervised; directory: string } {
  const directory = realpathSync(scratchDirectory());
  const script = join(directory, "app.mjs");
  mkdirSync(join(directory, "shop"));
  writeFileSync(
    script,
    `import { execFileSync } from "node:child_process";
    const run = (cwd, ...args) => execFileSync(process.execPath, args, { cwd, encoding: "utf8" });
    ${source}`,
  );
  return { supervised: Supervised.start("x", [], { directory, script, environment, cwd: directory }), directory };
}

function directoriesOf({ lines }: Supervised): string[] {
  return lines.flatMap((line) => /\| uses (\S+)/.exec(line)?.[1] ?? []);
}
