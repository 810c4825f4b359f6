/** A start, `kron doctor`, and `kron journal repair` agree on what a copied or damaged directory keeps. */

import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is, not, ok } from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import { overrideDisk } from "../../../src/journal/reader.ts";
import type { Disk } from "../../../src/ports.ts";
import { kronAsync } from "../../bin/kron-process.ts";
import { suite } from "../../support/suite.ts";
import { captureAcross, clone, copyWithLate, createFolder, FolderApp, judge, newPath, sh } from "./folder-app.ts";

const test = suite("recovering a directory", 300_000);

async function cli(folder: string, ...args: string[]) {
  const { exitCode, stdout } = await kronAsync([...args, "--json", "--data-dir", folder]);
  return { code: exitCode, ...JSON.parse(stdout) };
}

const codesOf = (lines: readonly { readonly code: string }[]) => lines.map(({ code }) => code);
const issuesIn = (folder: string) => FolderApp.use(folder, async ({ kron }) => (await kron.health()).issues);
const hasRecovered = async (folder: string) => (await issuesIn(folder)).some(({ kind }) => kind === "recovered");

/** A live backup, put back over a later state that has more segments and another kind of snapshot. */
async function restoreOverLaterState() {
  const folder = await createFolder();
  const [backup, absent] = await FolderApp.use(
    folder,
    async (app) => {
      const backup = clone(folder);
      const absent = await app.write();
      await app.settle();
      sh('cp -a "$1/kron.sync" "$2"', folder, backup);
      return [
        backup,
        [...absent, ...(await app.rotation()), ...(await app.rotation()), ...(await app.checkpoint())],
      ] as const;
    },
    { snapshot: "lmdb" },
  );
  sh('cp -a "$1/." "$2"', backup, folder);
  return { folder, absent };
}

/** A disk that stops working at its `count`th change, as if the process had been killed. */
function diskThatDiesAt(count: number): { readonly disk: Disk; readonly hasDied: () => boolean } {
  let changes = 0;
  const methods = (["write", "truncate", "rename", "remove", "syncDirectory"] as const).map((name) => [
    name,
    (...args: unknown[]) => {
      if (++changes >= count) throw Object.assign(new Error("The process was killed"), { code: "EIO" });
      return Reflect.apply(nodeDisk[name], nodeDisk, args);
    },
  ]);
  return { disk: overrideDisk(nodeDisk, Object.fromEntries(methods)), hasDied: () => changes >= count };
}

test("a crash at any point of a recovery loses nothing, and health still says so", async () => {
  const { folder, absent } = await restoreOverLaterState();

  for (let count = 1; ; count++) {
    const copy = clone(folder);
    const { disk, hasDied } = diskThatDiesAt(count);
    const options = { disk, snapshot: "file" } as const;
    await FolderApp.use(copy, () => Promise.resolve(), options).catch(() => undefined);
    const isPastRecovery = !readFileSync(join(copy, "kron.sync")).equals(readFileSync(join(folder, "kron.sync")));

    ok(hasDied());
    is(await judge(copy, { absent }), "ok", `after change ${count}`);
    ok(await hasRecovered(copy), `after change ${count}`);
    rmSync(copy, { recursive: true });
    if (isPastRecovery) return ok(count > 5);
  }
});

test("of several processes that start on a copy at once, one recovers it, and none loses anything", async () => {
  const { folder, absent } = await restoreOverLaterState();
  const ids = ["first", "second", "third"];
  const add = (id: string) =>
    kronAsync(["timer", "add", id, "--every", "30d", "--task", "later", "--data-dir", folder]);

  const results = await Promise.all(ids.map(add));
  const added = ids.filter((_, at) => results[at]?.exitCode === 0);
  ok(added.length > 0, results[0]?.stderr);
  is(await judge(folder, { absent }), "ok");
  equal(
    await FolderApp.use(folder, async ({ kron }) => (await kron.list({ task: "later" })).map(({ id }) => id).sort()),
    added,
  );
});

test("doctor, verify, and repair predict a recovery without changing anything", async () => {
  const images = await captureAcross("erasure");
  const copies = [
    (await restoreOverLaterState()).folder,
    copyWithLate(images, ["kron.sync"]),
    copyWithLate(
      images,
      images.changed.filter((name) => name !== "kron.aof"),
    ),
  ];

  for (const copy of copies) {
    const names = readdirSync(copy);
    const doctor = await cli(copy, "doctor");
    equal([doctor.code, doctor.start.possible, doctor.problems], [0, true, []]);
    ok(codesOf(doctor.notes).includes("recovery-pending"));
    is((await cli(copy, "journal", "verify")).code, 0);
    const repair = await cli(copy, "journal", "repair");
    equal([repair.code, repair.outcome], [0, "nothing to do"]);
    equal(readdirSync(copy), names);

    const repaired = clone(copy);
    is((await cli(repaired, "journal", "repair", "--accept-loss")).lastIndex, repair.lastIndex);
    for (const folder of [copy, repaired]) {
      is(await judge(folder, { ignored: ["large-0"] }), "ok");
      equal((await cli(folder, "doctor")).problems, []);
    }
  }
});

test("read-only commands and a backup see a copy as its next start will", async () => {
  const { folder, absent } = await restoreOverLaterState();
  const names = readdirSync(folder);

  const { exitCode, stdout } = await kronAsync(["export", "--data-dir", folder]);
  is(exitCode, 0);
  equal(
    ["tail-0", ...absent].filter((id) => stdout.includes(`"${id}"`)),
    ["tail-0"],
  );

  const [file, restored] = [newPath(), newPath()];
  is((await cli(folder, "backup", file)).code, 0);
  is((await cli(restored, "restore", file)).code, 0);
  is(await judge(restored, { absent }), "ok");
  equal(readdirSync(folder), names);
});

test("a backup starts with nothing to report", async () => {
  const backup = newPath();
  await FolderApp.use(await createFolder(), ({ kron }) => kron.backup(backup));
  not.ok(await hasRecovered(backup));
});

test("a backup's history isn't mixed with that of a new installation that it's copied over", async () => {
  const [backup, folder] = [newPath(), newPath()];
  await FolderApp.use(backup, async (app) => {
    for (const id of ["a", "b", "c"]) await app.finish(id);
    await app.kron.checkpoint();
  });
  await FolderApp.use(folder, async ({ kron }) => {
    await (await kron.enqueue("fail", null, { id: "other", maxAttempts: 1 })).finished();
    await kron.checkpoint();
  });

  sh('cp -a "$1/." "$2"', backup, folder);
  const { stdout } = await kronAsync(["export", "--history", "--data-dir", folder]);
  not.ok(stdout.includes('"other"'));
  await FolderApp.use(folder, () => Promise.resolve());
  equal(readdirSync(join(folder, "history")), readdirSync(join(backup, "history")));
});

test("a copy never reissues a run ID that the original or an earlier copy went on to use", async () => {
  const runIdIn = ({ kron }: FolderApp) => kron.enqueue("run-id").then((job) => job.result() as Promise<string>);
  const folder = newPath();
  const [live, early, used] = await FolderApp.use(folder, async (app) => {
    await app.write();
    await app.settle();
    const [live, early] = [clone(folder), clone(folder)];
    await app.write();
    const used = await runIdIn(app);
    await app.settle();
    sh('cp "$1/kron.sync" "$2"', folder, live);
    return [live, early, used];
  });
  const repaired = clone(live);
  await cli(repaired, "journal", "repair", "--accept-loss");

  const again = clone(early);

  let last = used;
  for (const copy of [live, early, repaired, again]) {
    const runId = await FolderApp.use(copy, runIdIn);
    ok(runId > last, copy);
    last = runId;
  }
});

test("health says from when changes may be missing, until the note is deleted", async () => {
  const copy = copyWithLate(await captureAcross("write"), ["kron.sync"]);
  const [issue, lastAtMs] = await FolderApp.use(
    copy,
    async ({ kron }) =>
      [
        (await kron.health()).issues.find(({ kind }) => kind === "recovered"),
        (await kron.jobs.get("done-tail"))?.finishedAtMs,
      ] as const,
  );
  ok(issue?.kind === "recovered" && lastAtMs !== undefined && lastAtMs !== null);
  ok(issue.keptUntilMs >= lastAtMs && issue.keptUntilMs < issue.sinceMs);

  rmSync(join(copy, "kron.recovered"));
  not.ok(await hasRecovered(copy));
});

test("KRON_ACCEPT_LOSS accepts the loss that the error names, and no other", async () => {
  const folder = await createFolder();
  const damageLastWrites = async (): Promise<{ readonly ids: string[]; readonly entry: string }> => {
    const ids = await FolderApp.use(folder, (app) => app.write());
    const bytes = readFileSync(join(folder, "kron.aof"));
    writeFileSync(
      join(folder, "kron.aof"),
      bytes.fill(0xff, bytes.findLastIndex(Boolean) - 4_096, bytes.findLastIndex(Boolean) - 4_000),
    );

    const error = await FolderApp.start(folder).catch((thrown) => thrown);
    is(error.code, "KRON_JOURNAL_CORRUPT");
    return { ids, entry: /KRON_ACCEPT_LOSS=(\d+)/.exec(error.hint)?.[1] ?? "" };
  };

  try {
    const { ids, entry } = await damageLastWrites();
    for (const wrong of ["true", "1", String(Number(entry) + 1)]) {
      process.env.KRON_ACCEPT_LOSS = wrong;
      is(await judge(folder), "refused", wrong);
    }

    // `docker run --env-file` and a list in a Compose file both keep the quotes.
    process.env.KRON_ACCEPT_LOSS = `"${entry}"`;
    is(await judge(folder, { present: ids.slice(0, 1), absent: ids.slice(-1) }), "ok");
    ok(await hasRecovered(folder));
    is.not((await damageLastWrites()).entry, entry);
  } finally {
    delete process.env.KRON_ACCEPT_LOSS;
  }
});

test("a journal that another one hides is reported", async () => {
  const folder = await createFolder();
  renameSync(await createFolder(), join(folder, "kron"));

  const warnings: unknown[] = [];
  const note = (fields: { readonly kind?: string; readonly path?: string }) => void warnings.push(fields.path);
  await FolderApp.use(folder, () => Promise.resolve(), { logger: { ...quiet, warn: note } });
  ok(warnings.includes(join(folder, "kron")));
  equal(codesOf((await cli(folder, "doctor")).problems), ["second-journal"]);
});

test.run();
