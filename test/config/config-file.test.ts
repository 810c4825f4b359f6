/** Finding and loading real config files in each format. */

import { chmodSync, mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { loadConfigFile, readConfig } from "../../src/config/read-config.ts";
import { isKronError, type KronError } from "../../src/primitives/errors.ts";
import { systemClock } from "../../src/system/system.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("config file");
const clock = systemClock();
let directory = "";

test.beforeEach(() => {
  directory = realpathSync(mkdtempSync(join(tmpdir(), "kron-config-")));
});
test.afterEach(() => rmSync(directory, { recursive: true, force: true }));

function write(name: string, content: string): string {
  const path = join(directory, name);
  writeFileSync(path, content);
  return path;
}

async function load(path?: string): Promise<unknown> {
  return (await loadConfigFile({ path, directory, clock }))?.exported;
}

async function loadError(path?: string): Promise<KronError> {
  try {
    await load(path);
  } catch (error) {
    assert.ok(isKronError(error, "KRON_CONFIG_INVALID"), String(error));
    return error;
  }
  return assert.unreachable("the config should have been rejected") as never;
}

test("loads JSON, ESM and CommonJS, and returns undefined when there's no config", async () => {
  assert.is(await load(), undefined);
  const samples: readonly (readonly [string, string])[] = [
    ["kron.config.json", '\uFEFF{"concurrency":1}'],
    ["kron.config.mjs", "export default { concurrency: 1 };"],
    ["kron.config.js", "module.exports = { concurrency: 1 };"],
    ["other.mjs", "export const config = { concurrency: 1 };"],
  ];
  for (const [name, content] of samples) {
    const path = write(name, content);
    assert.equal(await load(name.startsWith("kron") ? undefined : name), { concurrency: 1 }, name);
    rmSync(path);
  }
});

test("reloads a changed ESM or CommonJS file", async () => {
  for (const [name, before] of [
    ["kron.config.mjs", "export default "],
    ["kron.config.js", "module.exports = "],
  ] as const) {
    for (const concurrency of [1, 2, 3]) {
      const path = write(name, `${before}{ concurrency: ${concurrency} };`);
      assert.equal(await load(path), { concurrency });
    }
    rmSync(join(directory, name));
  }
});

test("loads TypeScript if Node can strip types, and otherwise suggests .mjs", async () => {
  write("package.json", '{"type":"module"}');
  write("kron.config.ts", "const limit: number = 1;\nexport default { concurrency: limit };");
  if (process.features.typescript) assert.equal(await load(), { concurrency: 1 });
  else assert.match((await loadError()).hint ?? "", /kron\.config\.mjs/);
});

test.slow(
  "resolves kron-scheduler relative to the config, and explains how to install it if it's missing",
  async () => {
    const content = 'import { defineConfig } from "kron-scheduler";\nexport default defineConfig({ concurrency: 1 });';
    write("kron.config.mjs", content);
    assert.match((await loadError()).hint ?? "", /Run `npm install \/.*` in .*without defineConfig/);
    mkdirSync(join(directory, "node_modules"));
    symlinkSync(repositoryPath("."), join(directory, "node_modules", "kron-scheduler"));
    assert.equal(await load(), { concurrency: 1 });
  },
);

test("rejects a missing file, an unsupported format or multiple configs", async () => {
  assert.match((await loadError("absent.json")).message, /Config file not found/);
  assert.match((await loadError(".")).message, /not a regular file/);
  assert.match((await loadError(write("kron.config.yaml", "a: 1"))).message, /got \.yaml/);
  write("kron.config.json", "{}");
  write("kron.config.mjs", "export default {};");
  const error = await loadError();
  assert.match(error.message, /more than one config file in .*: kron\.config\.mjs and kron\.config\.json/);
  assert.match(error.hint ?? "", /--config/);
});

test("reports why a file failed to load", async () => {
  assert.match((await loadError(write("a.json", '{"a":}'))).message, /Invalid JSON in .*a\.json/);
  assert.match((await loadError(write("b.mjs", "throw new Error('boom');"))).message, /Cannot load .*b\.mjs: boom/);
  assert.match((await loadError(write("c.mjs", "export const x = 1;"))).message, /no default export/);
  assert.match((await loadError(write("d.mjs", "export default {"))).message, /Cannot load .*d\.mjs: /);
});

test("rejects a world-writable file", async () => {
  const path = write("kron.config.json", "{}");
  chmodSync(path, 0o666);
  const error = await loadError();
  assert.match(error.message, /world-writable/);
  assert.is(error.hint, `chmod o-w ${path}`);
});

test("times out a file that never finishes loading", async () => {
  const path = write("kron.config.mjs", "await new Promise(() => undefined);");
  const virtual = new VirtualClock("2026-01-01T00:00:00Z");
  const loading = loadConfigFile({ path, directory, clock: virtual });
  await Promise.all([
    virtual.advance("31s"),
    loading.then(
      () => assert.unreachable(),
      (error: Error) => assert.match(error.message, /Timed out loading .* after 30 s/),
    ),
  ]);
});

test("resolves paths in the file relative to it, and flags and environment variables relative to the working directory", async () => {
  mkdirSync(join(directory, "etc"));
  const path = write("etc/kron.config.json", '{"dataDir":"data","baseDir":"../jobs"}');
  const read = (flags: Record<string, string>, environment: Record<string, string>) =>
    readConfig({ path, flags, environment, directory, clock });
  const plain = await read({}, {});
  assert.equal([plain.dataDir, plain.baseDir], [join(directory, "etc/data"), join(directory, "jobs")]);
  assert.is(plain.source, path);
  assert.is((await read({}, { KRON_HOME: "h" })).dataDir, join(directory, "h"));
  assert.is((await read({ dataDir: "f" }, { KRON_HOME: "h" })).dataDir, join(directory, "f"));
  const none = await readConfig({ path: undefined, flags: {}, environment: {}, directory, clock });
  assert.equal([none.dataDir, none.baseDir, none.file], [join(directory, ".kron"), directory, undefined]);
});

test("says how to load a config with `export` in a CommonJS package", async () => {
  write("package.json", '{ "type": "commonjs" }');
  write("kron.config.ts", "export default { concurrency: 3 };");
  const load = () => loadConfigFile({ path: undefined, directory, clock });
  assert.match((await load().catch((error) => error)).hint, "npm pkg set type=module");

  rmSync(join(directory, "kron.config.ts"));
  write("kron.config.mjs", "export default { concurrency: 3 };");
  assert.equal((await load())?.exported, { concurrency: 3 });
});

test.run();
