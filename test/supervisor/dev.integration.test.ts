import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { suite } from "../support/suite.ts";
import { Page } from "../ui/browser-rig.ts";

const test = suite("kron dev");

test("reloads the app, and serves a writable dashboard to whoever has the link", async () => {
  const cwd = scratchDirectory();
  const save = (version: string): void =>
    writeFileSync(
      join(cwd, "app.mjs"),
      `console.log("${version}", process.env.KRON_LOG_FORMAT); setInterval(() => {}, 1e6);`,
    );
  save("first");
  writeFileSync(join(cwd, "kron.config.json"), '{ "dataDir": "elsewhere" }');

  const dev = new KronProcess(["dev", "app.mjs"], { cwd });
  const url = new URL((await dev.waitForStdout(/Dashboard: (http:\/\/127\.0\.0\.1:\S+)\n/)) ?? "");
  const anonymous = new Page(Number(url.port), "/");
  assert.is(await anonymous.rejection("call=all.pause", {}), "401 KRON_UNAUTHORIZED");
  const { token } = (await anonymous.post("login", { link: url.hash.replace("#link=", "") })).json as { token: string };

  await dev.waitForStdout(/first text\n/);
  save("second");
  await dev.waitForStdout(/second text\n/);
  await new Page(anonymous.port, "/", { token }).call("all.pause", {});

  const rival = new KronProcess(["dev", "app.mjs", "--data-dir", ".other", "--port", url.port], { cwd });
  assert.is((await rival.exited()).exitCode, 1, "a port that's taken stops the supervisor too");
  assert.match(rival.stderr, "--port");

  dev.child.kill("SIGINT");
  assert.is((await dev.exited()).exitCode, 0, dev.stderr);
});

for (const { name, app, cwd, manifest, helper } of [
  { name: "above the working directory", app: "jobs", cwd: "jobs", manifest: ".", helper: "lib" },
  { name: "in another package of a monorepo", app: "apps/worker", cwd: ".", manifest: "apps/worker", helper: "lib" },
  { name: "next to an app in a hidden directory", app: ".output", cwd: ".", manifest: ".", helper: ".output" },
]) {
  test(`reloads when a file changes ${name}`, async () => {
    const project = scratchDirectory();
    for (const directory of [app, helper]) mkdirSync(join(project, directory), { recursive: true });
    const [appFile, helperFile] = [join(project, app, "app.cjs"), join(project, helper, "helper.cjs")];
    writeFileSync(join(project, manifest, "package.json"), "{}");
    writeFileSync(appFile, `require(${JSON.stringify(helperFile)}); setInterval(() => {}, 1e6);`);
    writeFileSync(helperFile, 'console.log("first");');

    const dev = new KronProcess(["dev", appFile], { cwd: join(project, cwd) });
    await dev.waitForStdout(/first\n/);
    writeFileSync(helperFile, 'console.log("second");');
    await dev.waitForStdout(/second\n/);

    dev.child.kill("SIGINT");
    await dev.exited();
  });
}

test.run();
