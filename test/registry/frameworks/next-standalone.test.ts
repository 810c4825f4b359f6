/**
 * Builds the Next.js app from docs/guide/frameworks.md with `output: "standalone"`, then moves the output away from the
 * project, as a Dockerfile does. From there, the server can only load what file tracing copied.
 */

import { spawn } from "node:child_process";
import { cpSync, existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { freePort } from "../../../scripts/harness/free-port.ts";
import { PostgresServer, postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { scratchDirectory } from "../../bin/command-line.ts";
import { LiveProcess } from "../../bin/live-process.ts";
import { suite } from "../../support/suite.ts";
import { Project } from "./project.ts";

const test = suite("Next.js standalone", 600_000);

const project = new Project();
const image = scratchDirectory();

/** Routes that use the parts of Kron that are loaded by path or on first use. */
const routes = {
  modules: `
    const options = { dataDir: process.env.KRON_HOME + "-modules", snapshot: "lmdb" };
    const outcomes = [];
    for (const isolate of ["thread", "process"]) {
      const instance = new Kron({ ...options, isolate });
      await instance.start();
      await instance.schedule(isolate, { after: 0, module: process.env.JOB, retry: false });
      const { state, error } = await instance.jobs.finished(isolate);
      outcomes.push(error?.message ?? state);
      await instance.checkpoint();
      await instance.shutdown();
    }
    return outcomes;`,
  store: `
    const instance = new Kron({ store: process.env.DATABASE_URL });
    const task = instance.task("answer", () => 42);
    await instance.start();
    const { result } = await (await task.enqueue()).finished();
    await instance.shutdown();
    return result;`,
  slow: `
    await kron.schedule("slow", { after: 0 }, async () => {
      console.log("run started");
      await new Promise((resolve) => process.stdin.once("data", resolve));
    });
    return true;`,
  history: 'return (await kron.timers.history("slow")).map(({ outcome, attempts }) => [outcome, attempts]);',
};

test.before(() => {
  project.install("next@16 react@19 react-dom@19 pg@8");
  project.copyFromGuide("Next.js");
  project.write("mail.js", "export const sendEmail = () => {};");
  const timer = 'await kron.schedule("cleanup", { cron: "0 3 * * *" }, () => {});';
  project.write("start-kron.js", project.read("start-kron.js").replace("await kron.start", `${timer}\n$&`));
  const config = project.read("next.config.js");
  project.write("next.config.js", config.replace("{", '{ output: "standalone",'));
  for (const [name, body] of Object.entries(routes)) {
    const handler = `export const POST = () => (async () => {${body}})().catch(String).then(Response.json);`;
    project.write(`app/${name}/route.js`, `import { Kron, kron } from "kron-scheduler";\n${handler}`);
  }
  assert.not.match(project.run("next build 2>&1"), /warning/i);
  cpSync(join(project.directory, ".next/standalone"), image, { recursive: true, verbatimSymlinks: true });
  writeFileSync(join(image, "job.mjs"), "export default () => {};");
});

test("the default data directory is rejected, because the next build would delete it", async () => {
  const standalone = join(project.directory, ".next/standalone");
  const { server } = await serve(standalone, { KRON_HOME: "" });
  await server.waitForStderr(/KRON_DIR_UNUSABLE/);
  await server.kill();
  assert.not(existsSync(join(standalone, ".kron")));
});

test("cron, modules, LMDB, the dashboard and the CLI work from the traced files", async () => {
  const KRON_HOME = join(scratchDirectory(), "kron");
  const { server, post, url } = await serve(image, { KRON_HOME, JOB: "./job.mjs", DASHBOARD: "open" });
  assert.equal(await post("modules"), ["completed", "completed"]);
  assert.match(await (await fetch(`${url}/kron`)).text(), "?file=kron.js");
  const cli = join(image, "node_modules/kron-scheduler/dist/lib/kron.js");
  assert.match(project.run(`node ${cli} timer list --data-dir ${KRON_HOME}`), "cleanup");
  await server.kill();
});

if (postgresMissing === undefined) {
  test("a PostgreSQL store works from the traced files", async () => {
    const postgres = await PostgresServer.start("fsync=off");
    try {
      const { server, post } = await serve(image, { KRON_HOME: scratchDirectory(), DATABASE_URL: postgres.url });
      assert.is(await post("store"), 42);
      await server.kill();
    } finally {
      await postgres.remove();
    }
  });
} else {
  test.skip("a PostgreSQL store works from the traced files", postgresMissing);
}

test("SIGTERM lets a run finish before the server exits", async () => {
  const env = { KRON_HOME: scratchDirectory() };
  const { server, post } = await serve(image, env);
  await post("slow");
  await server.line(/run started/);
  server.child.kill("SIGTERM");
  await server.waitForStderr(/1 run/);
  server.child.stdin?.write("finish");
  assert.is(await server.exited(), 143);
  const restarted = await serve(image, env);
  assert.equal(await restarted.post("history"), [["SUCCEEDED", 1]]);
  await restarted.server.kill();
});

test.run();

async function serve(directory: string, extraEnv: Readonly<Record<string, string>>) {
  const port = await freePort();
  const env = { ...process.env, HOSTNAME: "127.0.0.1", PORT: String(port), ...extraEnv };
  const server = new LiveProcess(spawn(process.execPath, [join(directory, "server.js")], { env }));
  await server.line(/Ready in/);
  const url = `http://127.0.0.1:${port}`;
  const post = async (route: string): Promise<unknown> => (await fetch(`${url}/${route}`, { method: "POST" })).json();
  return { server, post, url };
}
