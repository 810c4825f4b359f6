/** Runs docs/guide/nestjs.md, and the app in test/data/nestjs, on each supported version of Nest. */

import { spawn, spawnSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { isListening, PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { LiveProcess } from "../bin/live-process.ts";
import { blocksOf } from "../docs/shell-session.ts";
import { suite } from "../support/suite.ts";

const test = suite("NestJS apps", 600_000);
if (postgresMissing !== undefined) test.skipRest(postgresMissing);

const tarballs = scratchDirectory();
let postgres: PostgresServer | undefined;

test("Kron packs, and PostgreSQL starts", async () => {
  run(`npm pack --ignore-scripts "${repositoryPath("")}"`, tarballs);
  postgres = await PostgresServer.start("fsync=off");
});

// Nest 10 shuts its modules down in another order, which closes the database under running jobs.
test("npm refuses to install Kron beside Nest 10", () => {
  const directory = scratchDirectory();
  const dependencies = { "@nestjs/common": "10", "@nestjs/core": "10" };
  writeFileSync(join(directory, "package.json"), JSON.stringify({ name: "user", version: "1.0.0", dependencies }));

  const { stderr } = spawnSync(`npm install --dry-run ${tarballs}/*.tgz`, { cwd: directory, shell: true });
  assert.match(String(stderr), "ERESOLVE");
});

for (const { version, config, type, jest } of [
  { version: 11, config: 4, type: "commonjs", jest: "npx jest" },
  { version: 12, config: 12, type: "module", jest: "NODE_OPTIONS=--experimental-vm-modules npx jest" },
]) {
  const directory = scratchDirectory();

  test(`Nest ${version}: the apps install and compile`, () => {
    writeProject(directory, type);
    const nest = ["common", "core", "platform-express", "testing", "typeorm"].map(
      (name) => `@nestjs/${name}@${version}`,
    );
    const others = `@nestjs/config@${config} typeorm pg class-validator class-transformer jest@30 @types/jest@30`;
    run(`npm install --no-audit ${nest.join(" ")} ${others} ${tarballs}/*.tgz`, directory);
    run(`node "${repositoryPath("node_modules/typescript/bin/tsc")}"`, directory);
  });

  test(`Nest ${version}: two Jest files run in parallel, without touching the app's data`, () => {
    run(`${jest} --rootDir dist --transform '{}' --no-cache --maxWorkers 2 --testTimeout 120000`, directory);
    assert.not.ok(existsSync(join(directory, "data")));
  });

  test(`Nest ${version}: the guide's app serves the dashboard, which doesn't hold up a shutdown`, async () => {
    const { app, post } = await startApp(directory, "main");
    assert.match(await (await post("kron?call=timer.get", { id: "digest" })).text(), "America/New_York");

    const stream = (await post("kron?pulse", {})).text().catch(() => undefined);
    await terminate(app);
    await stream;
  });

  test(`Nest ${version}: the example that's migrated from @nestjs/bullmq runs its job`, () => {
    assert.match(run("node dist/migrated.js", directory), "Reminded ada");
  });

  test(`Nest ${version}: jobs come from onModuleInit and from DTOs, edit their payloads, and return entities`, async () => {
    const { app, post } = await startApp(directory, "shop");
    await app.line(/^warmed up by boot$/);

    const response = await post("orders", { email: "Ada@example.org" });
    assert.is(response.status, 201);
    const { id, email, createdAt } = (await response.json()) as Record<string, unknown>;
    assert.equal([typeof id, email, typeof createdAt], ["number", "ada@example.org", "string"]);
    await terminate(app);
  });

  for (const [firstImport, workMs] of [
    ["TypeORM", 500],
    ["Kron", 15_000],
  ] as const) {
    test(`Nest ${version}: jobs that need ${workMs} ms finish on SIGTERM, with ${firstImport} imported first`, async () => {
      const { app, post } = await startApp(directory, "shop", firstImport);
      await post("exports", { workMs });
      for (const number of [1, 2, 3, 4]) await app.line(new RegExp(`^started ${number}$`));

      await terminate(app);
      const steps = app.lines.filter((line) => /^(saved|destroyed)$/.test(line));
      assert.equal(steps, ["saved", "saved", "saved", "saved", "destroyed"]);
    });
  }
}

function writeProject(directory: string, type: string): void {
  const read = (path: string): string => readFileSync(repositoryPath(path), "utf8");
  const blocks = read("docs/guide/nestjs.md").matchAll(/^```ts file=(\S+)\n([\s\S]*?)^```$/gm);
  const guide = Object.fromEntries([...blocks].map(([, name = "", code = ""]) => [name, code]));

  const compilerOptions = {
    module: "nodenext",
    target: "es2023",
    outDir: "dist",
    types: ["node", "jest"],
    strict: true,
    strictPropertyInitialization: false,
    isolatedModules: true,
    skipLibCheck: true,
    experimentalDecorators: true,
    emitDecoratorMetadata: true,
  };
  const files = {
    ...guide,
    "package.json": JSON.stringify({ name: "user", version: "1.0.0", type }),
    "tsconfig.json": JSON.stringify({ compilerOptions }),
    "second.spec.ts": guide["mail.spec.ts"],
    "shop.module.ts": read("test/data/nestjs/shop.module.ts"),
    "shop.ts": guide["main.ts"]?.replaceAll("AppModule", "ShopModule").replace("app.module", "shop.module"),
    "migrated.ts": `
      import { Injectable, Module } from "@nestjs/common";
      import { NestFactory } from "@nestjs/core";
      ${blocksOf(read("docs/migrate/nestjs.md"), "text").at(-1)}
      const sendReminder = ({ to }: { to: string }) => console.log("Reminded", to);
      NestFactory.createApplicationContext({ module: MailModule, imports: [KronModule.forTest()] }).then(async (app) => {
        await (await app.get(MailService).remind("ada")).result();
        await app.close();
      });`,
  };
  for (const [name, text = ""] of Object.entries(files)) writeFileSync(join(directory, name), text);
}

async function startApp(cwd: string, name: string, firstImport = "Kron") {
  const port = await freePort();
  const env = {
    ...process.env,
    PORT: String(port),
    DASHBOARD: "open",
    DATABASE_URL: postgres?.url,
    FIRST_IMPORT: firstImport,
    KRON_HOME: scratchDirectory(),
  };
  const app = new LiveProcess(spawn(process.execPath, [`dist/${name}.js`], { cwd, env }));
  await app.line(/successfully started/).catch(() => assert.unreachable(app.stderr));
  await until(() => isListening(port), "the app listens");

  const headers = { "x-kron": "1", "content-type": "application/json" };
  const post = (path: string, body: object) =>
    fetch(`http://127.0.0.1:${port}/${path}`, { method: "POST", headers, body: JSON.stringify(body) });
  return { app, post };
}

/** After a clean shutdown, Nest raises the signal again. */
async function terminate(app: LiveProcess): Promise<void> {
  app.child.kill("SIGTERM");
  await app.exited();
  assert.is(app.child.signalCode, "SIGTERM", app.stderr);
}

function run(command: string, cwd: string): string {
  const { status, stdout, stderr } = spawnSync(command, { cwd, shell: true, encoding: "utf8" });
  assert.is(status, 0, stdout + stderr);
  return stdout;
}

test.after(() => postgres?.remove());
test.run();
