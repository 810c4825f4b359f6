/** Everything that Kron leaves in a shared temp directory, against a neighbor who plants or replaces it. */

import fs, {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import * as assert from "uvu/assert";
import { NodeDirectory } from "../../src/postgres/node-directory.ts";
import { Preload } from "../../src/supervisor/app-process.ts";
import { createTestKron } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("a shared temp directory");
test.skipRest(process.platform === "win32" ? "Windows has no owners or modes" : undefined);

const real = { existsSync, lstatSync: fs.lstatSync };
const originalTmpdir = tmpdir();
/** Only root can give a file away, so `lstat` reports another owner for these. */
const foreignPaths = new Set<unknown>();
let shared: string;

test.beforeEach(() => {
  shared = mkdtempSync(join(originalTmpdir, "kron-shared-"));
  process.env.TMPDIR = shared;
  Object.assign(fs, {
    lstatSync: (path: string, options: object) => {
      const stats = real.lstatSync(path, options);
      return stats && foreignPaths.has(path) ? Object.assign(stats, { uid: stats.uid + 1 }) : stats;
    },
  });
  syncBuiltinESMExports();
});

test.afterEach(() => {
  Object.assign(fs, real);
  syncBuiltinESMExports();
  process.env.TMPDIR = originalTmpdir;
  rmSync(shared, { recursive: true });
});

/** Plays a temp cleaner that deletes `path`, and then another user who takes its name. */
function plant(path: string, fileName = "invoice.pdf"): void {
  rmSync(path, { recursive: true, force: true });
  mkdirSync(path, 0o700);
  writeFileSync(join(path, fileName), "planted");
  foreignPaths.add(path);
}

test("a store node only removes abandoned directories that nobody else could have filled", () => {
  const first = new NodeDirectory();
  const prefix = /^kron-node-\w+-/.exec(basename(first.path))?.[0];
  const abandoned = (name: string) => join(shared, `${prefix}4194303-1-${name}`);
  for (const name of ["ours", "open"]) mkdirSync(abandoned(name), 0o700);
  chmodSync(abandoned("open"), 0o777);
  plant(abandoned("theirs"));
  symlinkSync(first.path, abandoned("link"));

  new NodeDirectory().remove();
  first.remove();
  assert.equal(
    readdirSync(shared).sort(),
    ["link", "open", "theirs"].map((name) => basename(abandoned(name))),
  );
});

test("a store node leaves its directory alone once the name is someone else's", () => {
  const directory = new NodeDirectory();
  plant(directory.path);
  directory.remove();
  assert.equal(readdirSync(directory.path), ["invoice.pdf"]);
});

test("a test instance's second shutdown doesn't delete what has taken its directory's name", async () => {
  const kron = await createTestKron();
  const dataDir = join(shared, String(readdirSync(shared)[0]));
  await kron.shutdown();
  assert.equal(readdirSync(shared), []);

  plant(dataDir);
  await kron.shutdown();
  assert.equal(readdirSync(dataDir), ["invoice.pdf"]);
});

test("a supervisor neither preloads nor deletes a copy that someone has replaced", () => {
  const preload = new Preload();
  const original = preload.path();
  Object.assign(fs, { existsSync: (path: string) => path !== original && real.existsSync(path) });
  syncBuiltinESMExports();

  const replaced = preload.path();
  plant(dirname(replaced), basename(replaced));
  assert.equal(fs.readFileSync(preload.path(), "utf8"), fs.readFileSync(original, "utf8"));
  preload.close();
  assert.equal(readdirSync(shared), [basename(dirname(replaced))]);
});

test.run();
