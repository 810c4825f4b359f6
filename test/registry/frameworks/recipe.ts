/**
 * Takes a recipe in docs/guide/frameworks.md, as printed, through a production build, a SIGTERM with a job running, and
 * edits in development. Each framework is installed and built once, and then runs on a directory and on PostgreSQL.
 */

import { existsSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import type { JobDetails } from "../../../src/contract/results/job-views.ts";
import { scratchDirectory } from "../../bin/command-line.ts";
import { suite } from "../../support/suite.ts";
import { Project } from "./project.ts";
import type { WebServer } from "./web-server.ts";

export interface Recipe {
  readonly heading: string;
  readonly packages: string;
  /** The rest of the app, which has nothing to do with Kron. */
  readonly files?: Readonly<Record<string, string>>;
  readonly tasksFile: string;
  /** The file that starts Kron. If it's set, recurring timers are added to it, and tested across a deploy. */
  readonly startFile?: string;
  /** Runs once, before the build. */
  readonly prepare?: (project: Project) => void;
  readonly commands: Readonly<Record<"dev" | "build" | "start", string>>;
  /** The framework's exit code after a graceful shutdown. */
  readonly exitCode: number;
}

/** An email to "slow" takes until a second after this file appears, so it outlasts a framework that doesn't wait. */
const releasePath = join(scratchDirectory(), "release");
const mail = `
import { existsSync } from "node:fs";

export async function sendEmail(to, subject) {
  console.log("Sending to " + to);
  while (to === "slow" && !existsSync(process.env.RELEASE)) await new Promise((resolve) => setTimeout(resolve, 50));
  if (to === "slow") await new Promise((resolve) => setTimeout(resolve, 1_000));
  return subject;
}`;

/** Only the old version declares "deleted", so its warning shows that Kron has checked the other timer too. */
const recurringTimers = `
if (process.env.APP_VERSION === "old") await kron.schedule("deleted", { every: "30d", task: welcome });
if (process.env.APP_VERSION) {
  await kron.schedule("tick", { every: "1s" }, async () => {
    const issues = (await kron.health()).issues.filter(({ kind }) => kind === "undeclared");
    console.log(issues.length === 0 ? "Tick" : "Undeclared: [" + issues.map(({ timerId }) => timerId) + "]");
  });
}
`;

export function testRecipe(recipe: Recipe): void {
  const { heading, packages, files = {}, tasksFile, startFile, prepare, commands, exitCode } = recipe;
  const test = suite(heading, 600_000);
  const project = new Project();

  const editSubject = async (server: WebServer, from: string, to: string): Promise<void> => {
    project.write(tasksFile, project.read(tasksFile).replace(from, to));
    // A request can fail while the server restarts.
    await server.until(to, async () => (await runJob(server).catch(() => undefined))?.result === to);
  };

  test.before(() => {
    project.install(`${packages} pg@8`);
    project.write(join(tasksFile, "../mail.js"), mail);
    for (const [name, text] of Object.entries(files)) project.write(name, text);
  });

  test.beforeEach(() => {
    project.copyFromGuide(heading);
    if (startFile !== undefined)
      project.write(startFile, project.read(startFile).replace("await kron.start(", `${recurringTimers}$&`));
    rmSync(releasePath, { force: true });
    rmSync(join(project.directory, ".kron"), { recursive: true, force: true });
  });

  test("the build doesn't start Kron", () => {
    prepare?.(project);
    project.run(commands.build);
    assert.not(existsSync(join(project.directory, ".kron")));
  });

  if (startFile !== undefined) {
    test("after a deploy, a timer fires with no request, and only a deleted one is undeclared", async () => {
      const deploy = async (command: string): Promise<WebServer> => {
        const KRON_HOME = join(scratchDirectory(), "data");
        await using old = await project.launch(commands.start, { KRON_HOME, APP_VERSION: "old" });
        await old.printed("Tick");
        old.child.kill("SIGTERM");
        await old.exited();
        return await project.launch(command, { KRON_HOME, APP_VERSION: "new" });
      };

      await using production = await deploy(commands.start);
      await production.printed("Tick");
      await production.serving();
      await runJob(production);

      await using development = await deploy(commands.dev);
      await development.serving();
      await editSubject(development, "Welcome!", "Hello!");

      for (const server of [production, development]) {
        // The warning takes a minute.
        await until(
          () => server.count("Undeclared: [") > 0,
          () => server.output,
          180_000,
        );
        assert.is(server.count("Undeclared: [deleted]"), server.count("Undeclared: ["), server.output);
      }
    });
  }

  for (const storage of ["a directory", "PostgreSQL"]) {
    const hasStore = storage === "PostgreSQL";
    if (hasStore) test.skipRest(postgresMissing);

    const testOnStorage = (title: string, body: (env: NodeJS.ProcessEnv) => Promise<void>): void =>
      test(`on ${storage}, ${title}`, async () => {
        const postgres = hasStore ? await PostgresServer.start("fsync=off") : undefined;
        try {
          await body({ KRON_STORE: postgres?.url, RELEASE: releasePath });
          assert.is(existsSync(join(project.directory, ".kron")), !hasStore);
        } finally {
          await postgres?.remove();
        }
      });

    testOnStorage("SIGTERM lets a running job finish", async (env) => {
      await using server = await project.serve(commands.start, env);
      await server.printed("Completed test-email");
      const id = await startSlowJob(server);
      assertSetUpOnce(server, "test-email");
      assert.not.match(server.output, /warn|error/i, server.output);

      server.child.kill("SIGTERM");
      await server.printed("Waiting for 1 run");
      writeFileSync(releasePath, "");
      assert.is(await server.exited(), exitCode, server.output);
      assertSetUpOnce(server, id);

      await using restarted = await project.serve(commands.start, env);
      const { state, attempts } = await getJob(restarted, id);
      assert.equal({ state, attempts }, { state: "completed", attempts: 1 });
      assert.is((await getJob(restarted, "test-email")).state, "completed");
      assert.is(restarted.count("Sending"), 0, restarted.output);
    });

    testOnStorage("edits apply in development, even with a job running", async (env) => {
      await using server = await project.serve(commands.dev, env);
      await server.printed("Completed test-email");
      assert.is((await runJob(server)).result, "Welcome!");

      await editSubject(server, "Welcome!", "Hello!");
      const id = await startSlowJob(server);
      await editSubject(server, "Hello!", "Howdy!");
      writeFileSync(releasePath, "");
      await completedJob(server, id);

      // A leftover worker would take some of these.
      for (const job of await Promise.all(Array.from({ length: 8 }, () => runJob(server)))) {
        assert.is(job.result, "Howdy!");
        await server.printed(`Completed ${job.id}`);
        assertSetUpOnce(server, job.id);
      }
    });
  }

  test.run();
}

/** Checks that the one-time timer ran once, and that one listener saw this job complete. */
function assertSetUpOnce(server: WebServer, id: string): void {
  assert.is(server.count("Sending to ops@example.org"), 1, server.output);
  assert.is(server.count(`Completed ${id}`), 1, server.output);
}

async function startSlowJob(server: WebServer): Promise<string> {
  const { id } = await server.post("/signup", { email: "slow" });
  await server.printed("Sending to slow");
  return id;
}

async function runJob(server: WebServer) {
  const { id } = await server.post("/signup", { email: "ada@example.org" });
  return completedJob(server, id);
}

async function completedJob(server: WebServer, id: string) {
  await server.until(`job ${id}`, async () => (await getJob(server, id)).state === "completed");
  return getJob(server, id);
}

async function getJob(server: WebServer, id: string) {
  const { job, history } = await server.post<JobDetails>("/kron?call=job.explain", { id });
  return { id, state: job.state, attempts: history[0]?.attempts, result: history[0]?.result };
}
