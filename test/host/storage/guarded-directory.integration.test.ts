import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { copyDirectory } from "../../support/copy-directory.ts";
import { codeOf, createKron, freshDirectory } from "../../support/runtimes.ts";
import type { Kron, KronError, KronOptions } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";

const test = suite("a lost data directory");

async function start(dataDir: string, options: KronOptions = {}) {
  const kron = createKron({ dataDir, ...options });
  const errors: string[] = [];
  kron.on("error", ({ code }: KronError) => void errors.push(code));
  await kron.start();
  await kron.enqueue("mail", null, { id: "before", after: "1h" });
  return { kron, errors };
}

const enqueue = (kron: Kron): Promise<string> => codeOf(() => kron.enqueue("mail", null, { id: "after" }));

function contentsOf(directory: string): readonly (readonly [string, string])[] {
  const files = readdirSync(directory, { withFileTypes: true }).filter((entry) => entry.isFile());
  return files.map(({ name }) => [name, readFileSync(join(directory, name), "base64")]);
}

for (const options of [{ snapshot: "file" }, { snapshot: "lmdb" }, { durability: "everysec" }] as const) {
  test(`if it's deleted, an idle Kron stops, and acknowledges nothing more (${Object.values(options)})`, async () => {
    const dataDir = freshDirectory();
    const { kron, errors } = await start(dataDir, options);
    await kron.checkpoint();

    rmSync(dataDir, { recursive: true });
    await once(kron, "error");
    assert.strictEqual(await enqueue(kron), "KRON_DIR_LOST");

    await codeOf(() => kron.shutdown());
    assert.deepEqual([errors, existsSync(dataDir)], [["KRON_DIR_LOST"], false]);
  });
}

test("a change that's made right after the deletion is rejected", async () => {
  const dataDir = freshDirectory();
  const { kron, errors } = await start(dataDir);

  rmSync(dataDir, { recursive: true });
  assert.strictEqual(await enqueue(kron), "KRON_DIR_LOST");

  await codeOf(() => kron.shutdown());
  assert.deepEqual(errors, ["KRON_DIR_LOST"]);
});

test("if it's moved and replaced, Kron leaves the new directory alone, and the old one keeps its jobs", async () => {
  const [dataDir, movedTo, replacement] = [freshDirectory(), freshDirectory(), freshDirectory()];
  await (await start(replacement)).kron.shutdown();
  const { kron } = await start(dataDir);

  renameSync(dataDir, movedTo);
  renameSync(replacement, dataDir);
  const before = contentsOf(dataDir);

  assert.strictEqual(await enqueue(kron), "KRON_DIR_LOST");
  await codeOf(() => kron.shutdown());
  assert.deepEqual(contentsOf(dataDir), before);

  const next = createKron({ dataDir: movedTo });
  await next.start();
  assert.strictEqual((await next.jobs.get("before"))?.state, "scheduled");
  await next.shutdown();
});

test("if a backup is copied over it, Kron stops, and the next start has the backup", async () => {
  const [dataDir, backup] = [freshDirectory(), freshDirectory()];
  await (await start(dataDir)).kron.shutdown();
  copyDirectory(dataDir, backup);
  const { kron } = await start(dataDir);
  await kron.jobs.cancel("before");

  execFileSync("cp", ["-a", `${backup}/.`, dataDir]);
  await once(kron, "error");
  assert.strictEqual(await enqueue(kron), "KRON_DIR_LOST");
  await codeOf(() => kron.shutdown());

  await using next = createKron({ dataDir });
  await next.start();
  assert.strictEqual((await next.jobs.get("before"))?.state, "scheduled");
});

test("it isn't lost if only its files' times and modes change", async () => {
  const dataDir = freshDirectory();
  const { kron, errors } = await start(dataDir);

  execFileSync("sh", ["-c", 'touch "$0"/kron.* && chmod -R go-rwx "$0"', dataDir]);
  await kron.enqueue("mail");
  await kron.shutdown();
  assert.deepEqual(errors, []);
});

test.run();
