import { mkdirSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { codeOf } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("hot reload");

interface Evaluated {
  readonly kron: Kron;
  readonly ran: Promise<string>;
}

type StartApp = (runtime: typeof Kron, dataDir: string) => Promise<Evaluated>;

const code = `
  import { Kron } from ${JSON.stringify(pathToFileURL(repositoryPath("dist/src/index.js")).href)};
  export const kron = new Kron({ dataDir: new URL("data", import.meta.url).pathname });
  export const ran = new Promise((resolve) => {
    kron.schedule("job", { every: "20ms" }, () => resolve(new URL(import.meta.url).search));
  });
  await kron.start();
`;

test("a re-evaluated module replaces its own earlier instance, but not another module's", async () => {
  const directory = scratchDirectory();
  mkdirSync(join(directory, "data"));
  const url = (name: string): string => pathToFileURL(join(directory, name)).href;
  for (const name of ["app.mjs", "other.mjs"]) writeFileSync(join(directory, name), code);
  const old = (await import(`${url("app.mjs")}?old`)) as Evaluated;
  assert.is(await old.ran, "?old");
  const fresh = (await import(`${url("app.mjs")}?new`)) as Evaluated;
  assert.is(await fresh.ran, "?new");
  assert.is(old.kron.state, "stopped");
  const lockError = await import(url("other.mjs")).catch((error: unknown) => error);
  assert.is((lockError as { readonly code?: string }).code, "KRON_DIR_LOCKED");
  assert.is(fresh.kron.state, "running");
  await fresh.kron.shutdown();
});

test("eval'd code replaces the instance from the file that its sourceURL names", async () => {
  const file = join(scratchDirectory(), "[chunk].cjs");
  const code = (name: string): string => `(async (Kron, dataDir) => {
    const kron = new Kron({ dataDir });
    const ran = new Promise((resolve) => kron.schedule("job", { every: "20ms" }, () => resolve("${name}")));
    await kron.start();
    return { kron, ran };
  })`;
  writeFileSync(file, `module.exports = ${code("old")};`);
  const startApp = createRequire(import.meta.url)(file) as StartApp;
  // biome-ignore lint/security/noGlobalEval: Turbopack reloads modules this way.
  const startAppAgain = globalThis.eval(
    `${code("new")}\n//# sourceURL=${pathToFileURL(file).href}?id=module`,
  ) as StartApp;
  const dataDir = join(file, "..", "data");
  const old = await startApp(Kron, dataDir);
  const fresh = await startAppAgain(Kron, dataDir);
  assert.is(await fresh.ran, "new");
  assert.is(old.kron.state, "stopped");
  await fresh.kron.shutdown();
});

test("in production, a second instance never stops the first", async () => {
  const dataDir = scratchDirectory();
  const start = (kron: Kron): Promise<void> => kron.start({ dataDir });
  const first = new Kron();
  await start(first);

  process.env.NODE_ENV = "production";
  try {
    assert.is(await codeOf(() => start(new Kron())), "KRON_DIR_LOCKED");
    assert.is(first.state, "running");
  } finally {
    delete process.env.NODE_ENV;
    await first.shutdown();
  }
});

test.run();
