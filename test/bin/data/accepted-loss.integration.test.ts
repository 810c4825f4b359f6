/** A loss that was accepted once doesn't block later backups, and a new one still does. */

import assert from "node:assert/strict";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PostgresServer, postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { createKron, freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { kronAsync } from "../kron-process.ts";

const test = suite("an accepted loss", 120_000);
test.after(removeDirectories);

type Place = { readonly dataDir: string } | { readonly dataDir: undefined; readonly store: string };

const flagsOf = (place: Place) => ("store" in place ? ["--store", place.store] : ["--data-dir", place.dataDir]);
const run = (place: Place, ...args: string[]) => kronAsync([...args, ...flagsOf(place)]);
const backUp = async (place: Place) => (await run(place, "backup", `${freshDirectory()}.kron`)).exitCode;

/** Finishes a job, and leaves enough waiting to need payload files if `hasBacklog`. */
async function use(place: Place, hasBacklog = false): Promise<void> {
  await using kron = createKron(place);
  kron.task("mail", () => "sent");
  await kron.start();
  await (await kron.enqueue("mail")).result();
  for (let count = 0; hasBacklog && count < 3; count++)
    await kron.enqueue("later", "x".repeat(2 << 20), { after: "1d" });
  await kron.checkpoint();
}

/** Resolves to a directory whose journal can no longer rebuild its history. */
async function compactedDirectory(hasBacklog = false): Promise<{ readonly dataDir: string }> {
  const place = { dataDir: freshDirectory() };
  await use(place, hasBacklog);
  await run(place, "journal", "compact");
  return place;
}

async function restoreWithLosses(copy: Place): Promise<void> {
  const source = await compactedDirectory(true);
  for (const name of ["history", "payloads"]) rmSync(join(source.dataDir, name), { recursive: true });

  const file = `${freshDirectory()}.kron`;
  assert.equal(await backUp(source), 6);
  assert.equal((await run(source, "backup", file, "--accept-loss")).exitCode, 0);
  assert.match((await run(copy, "restore", file)).stderr, /lost payload[\s\S]*lacks 1 row of history/);

  assert.equal(await backUp(copy), 0);
  await use(copy);
  assert.equal(await backUp(copy), 0);
}

test("in a restored directory", async () => {
  const copy = { dataDir: freshDirectory() };
  await restoreWithLosses(copy);

  await run(copy, "journal", "compact");
  rmSync(join(copy.dataDir, "history"), { recursive: true });
  assert.equal(await backUp(copy), 6);
});

test("of a damaged block, once `journal compact` has written it off", async () => {
  const place = await compactedDirectory();
  const [name] = readdirSync(join(place.dataDir, "history")).filter((each) => each.endsWith(".seg"));
  const path = join(place.dataDir, "history", String(name));
  const bytes = readFileSync(path);
  for (let at = bytes.indexOf("sent"); at !== -1; at = bytes.indexOf("sent")) bytes[at] = 0;
  writeFileSync(path, bytes);
  assert.equal(await backUp(place), 6);

  await run(place, "journal", "compact");
  assert.deepEqual([await backUp(place), (await run(place, "export", "--history")).exitCode], [0, 0]);
});

test.skipRest(postgresMissing);

test("in a restored PostgreSQL store, which can also write off its own", async () => {
  const server = await PostgresServer.start("fsync=off");
  try {
    const store = { dataDir: undefined, store: server.url };
    await restoreWithLosses(store);

    await server.sql("delete from kron.history");
    assert.equal(await backUp(store), 6);
    assert.match((await run(store, "doctor")).stdout, /kron journal compact/);
    assert.match((await run(store, "journal", "compact")).stderr, /Only a running Kron/);

    await using kron = createKron(store);
    await kron.start();
    assert.equal((await run(store, "journal", "compact")).exitCode, 0);
    assert.equal(await backUp(store), 0);
  } finally {
    await server.remove();
  }
});

test.run();
