/** What people do to an app's data folder. Nothing may give a wrong state in silence, and few things a refusal. */

import { chmodSync, mkdirSync, readFileSync, renameSync, rmSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { equal, is, match, ok } from "uvu/assert";
import { suite } from "../../support/suite.ts";
import {
  captureAcross,
  clone,
  copyWithLate,
  createFolder,
  createSharedFolder,
  events,
  FolderApp,
  type FolderEvent,
  judge,
  newPath,
  sh,
  type Verdict,
} from "./folder-app.ts";

const test = suite("folder matrix", 300_000);

const templates = new Map<string, Promise<string>>();

/** A stopped app's folder, which Kron has run in. */
async function original(snapshot: "file" | "lmdb" = "file"): Promise<string> {
  const folder = clone(await templates.getOrInsertComputed(snapshot, () => createFolder({ snapshot })));
  await FolderApp.use(folder, () => Promise.resolve(), { snapshot });
  return folder;
}

/** Copies `$1` into `$2`, which may already have files. A tool that exits with an error has seen a file change or vanish. */
const tools = {
  "cp -r": 'mkdir -p "$2" && cp -r "$1/." "$2"',
  "cp -a": 'mkdir -p "$2" && cp -a "$1/." "$2"',
  tar: 'mkdir -p "$2" && tar -C "$1" --sort=name -c . | tar -C "$2" -x',
  rsync: 'rsync -aI "$1/" "$2/"',
};

for (const [tool, script] of Object.entries(tools)) {
  test(`a stopped app's folder starts after ${tool}, with nothing to report`, async () => {
    const copy = newPath();
    sh(script, await original(), copy);

    is(await judge(copy), "ok");
    const { issues } = await FolderApp.use(copy, ({ kron }) => kron.health());
    ok(issues.every(({ kind }) => kind !== "recovered"));
  });

  for (const isEmptied of [false, true]) {
    test(`a live backup starts when ${tool} puts it back${isEmptied ? " in an emptied folder" : ""}`, async () => {
      const folder = await original();
      const [backup, absent] = await FolderApp.use(folder, async (app) => {
        const backup = clone(folder);
        const absent = await app.write();
        await app.settle();
        sh('cp -a "$1/kron.sync" "$2"', folder, backup);
        return [backup, [...absent, ...(await app.write())]] as const;
      });

      if (isEmptied) sh('rm -r "$1"/*', folder);
      sh(script, backup, folder);
      is(await judge(folder, { absent }), "ok");
    });
  }
}

/** What a copy can't help, given the files that it read after the event. */
function expectedVerdicts(event: FolderEvent, late: readonly string[]): readonly Verdict[] {
  if (event === "write" || event === "checkpoint") return ["ok"];

  // The segment that was active has a new name, which the copier didn't list.
  const hasLateSnapshot = late.some((name) => /^kron\.snapshot(\.pages)?$/.test(name));
  if (late.includes("kron.aof") && (event === "rotation" || !hasLateSnapshot)) return ["refused"];
  if (event === "rotation") return ["ok"];

  // An erasure replaces payload files and history, and deletes the segments that could rebuild them.
  const isInStep = (name: string) => late.includes(name) === hasLateSnapshot;
  return isInStep("payloads") && isInStep("history") ? ["ok"] : ["ok", "told"];
}

for (const event of events) {
  test(`a copy across ${event} starts or says why not, whatever order it read the files in`, async () => {
    const images = await captureAcross(event, { snapshot: "file" });
    const ignored = event === "erasure" ? ["large-0"] : [];

    for (let subset = 0; subset < 2 ** images.changed.length; subset++) {
      const late = images.changed.filter((_, at) => subset & (1 << at));
      const copy = copyWithLate(images, late);
      const verdict = await judge(copy, { ignored });
      ok(expectedVerdicts(event, late).includes(verdict), `${verdict} with these read late: ${late.join(", ")}`);
      rmSync(copy, { recursive: true });
    }
  });

  for (const tool of ["cp -r", "tar"] as const) {
    test(`restoring over the folder with ${tool} after ${event} gives exactly the backup`, async () => {
      const folder = await original();
      const backup = clone(folder);
      const absent = await FolderApp.use(folder, async (app) => {
        await app.kron.jobs.cancel("wait-0");
        return await app[event]();
      });

      sh(tools[tool], backup, folder);
      is(await judge(folder, { absent }), "ok");
    });
  }

  test(`copying kron.backup() over the folder after ${event} gives exactly the backup`, async () => {
    const [folder, backup] = [await original(), newPath()];
    const absent = await FolderApp.use(folder, async (app) => {
      await app.kron.backup(backup);
      await app.kron.jobs.cancel("wait-0");
      return await app[event]();
    });

    sh(tools["cp -r"], backup, folder);
    is(await judge(folder, { absent }), "ok");
  });

  test(`a second rsync to the same place, after ${event}, has the later state`, async () => {
    const [folder, copy] = [await original(), newPath()];
    sh(tools.rsync, folder, copy);
    const present = await FolderApp.use(folder, (app) => app[event]());

    sh(tools.rsync, folder, copy);
    is(await judge(copy, { present, ignored: ["large-0"] }), "ok");
  });
}

test("with LMDB, a copy across a checkpoint starts whichever files it read late", async () => {
  const options = { snapshot: "lmdb" } as const;
  const images = await captureAcross("checkpoint", options);

  for (const late of [["kron.snapshot"], ["kron.snapshot", "kron.sync"], ["kron.aof", "kron.snapshot"]])
    is(await judge(copyWithLate(images, late), { options }), "ok", late.join());
});

test("restoring over a switch to LMDB gives exactly the backup", async () => {
  const folder = await original();
  const backup = clone(folder);
  const absent = await FolderApp.use(folder, (app) => app.checkpoint(), { snapshot: "lmdb" });

  sh(tools.tar, backup, folder);
  is(await judge(folder, { absent }), "ok");
});

/** Returns a backup from before the first snapshot, with these jobs. */
function backUpYoung(folder: string, ids: readonly string[]): Promise<string> {
  return FolderApp.use(folder, async (app) => {
    for (const id of ids) await app.add(id);
    await app.settle();
    return clone(folder);
  });
}

const idsIn = (folder: string): Promise<string[]> =>
  FolderApp.use(folder, async ({ kron }) => (await kron.jobs.list({ task: "later" })).items.map(({ id }) => id).sort());

test("a backup that has no snapshot yet isn't mixed with a later one", async () => {
  const folder = newPath();
  const backup = await backUpYoung(folder, ["a"]);
  await FolderApp.use(folder, (app) => app.checkpoint());

  sh(tools.tar, backup, folder);
  equal(await idsIn(folder), ["a"]);
});

test("a second restore isn't mixed with the snapshot that the first one went on to write", async () => {
  const folder = newPath();
  const many = Array.from({ length: 20 }, (_, at) => `b${String(at).padStart(2, "0")}`);
  const [monday, tuesday] = await FolderApp.use(folder, async (app) => {
    await app.add("a");
    await app.settle();
    const monday = clone(folder);
    for (const id of many) await app.add(id);
    await app.settle();
    return [monday, clone(folder)];
  });

  sh(tools.tar, monday, folder);
  await FolderApp.use(folder, async (app) => {
    await app.add("mistake");
    await app.kron.checkpoint();
  });

  sh(tools.tar, tuesday, folder);
  equal(await idsIn(folder), ["a", ...many]);
});

test("a backup replaces the data of a new installation that it's copied over", async () => {
  const folder = newPath();
  const absent = await FolderApp.use(folder, async (app) => [...(await app.rotation()), ...(await app.checkpoint())]);

  sh(tools.tar, await original(), folder);
  is(await judge(folder, { absent }), "ok");
});

test("a journal that Kron wrote to while it was being read starts as of then, if the copy has its time", async () => {
  const { before, after } = await captureAcross("write");
  const [old, newer] = [before, after].map((folder) => readFileSync(join(folder, "kron.aof"))) as [Buffer, Buffer];
  const cut = Math.ceil(newer.findIndex((byte, at) => byte !== old[at]) / 512) * 512 + 1_024;
  const copyTorn = (): string => {
    const copy = clone(before);
    writeFileSync(join(copy, "kron.aof"), Buffer.concat([old.subarray(0, cut), newer.subarray(cut)]));
    return copy;
  };

  // Without it, the gap could be damage, and the entries after it could be from before the backup.
  is(await judge(copyTorn()), "refused");

  const copy = copyTorn();
  const { mtime } = statSync(join(before, "kron.aof"));
  utimesSync(join(copy, "kron.aof"), mtime, mtime);
  is(await judge(copy), "ok");
});

const damages = {
  "a flipped bit": (bytes: Buffer, end: number) =>
    bytes.writeUInt8(bytes.readUInt8(end - 4_096 + 70) ^ 1, end - 4_096 + 70),
  "a flipped bit in the last write": (bytes: Buffer, end: number) =>
    bytes.writeUInt8(bytes.readUInt8(end - 470) ^ 1, end - 470),
  "a zeroed sector": (bytes: Buffer, end: number) => bytes.fill(0, end - 4_096, end - 3_584),
  "the last writes lost": (bytes: Buffer, end: number) => bytes.fill(0, end - 4_096),
};

for (const [name, damage] of Object.entries(damages)) {
  test(`real damage is never silent, even after chown -R: ${name}`, async () => {
    const folder = await original();
    const present = await FolderApp.use(folder, (app) => app.write());
    const bytes = readFileSync(join(folder, "kron.aof"));
    damage(bytes, Math.ceil(bytes.findLastIndex(Boolean) / 512) * 512);
    writeFileSync(join(folder, "kron.aof"), bytes);

    is(await judge(folder, { present }), "refused");
    sh('chown -R "$(id -u)" "$1"', folder);
    is(await judge(folder, { present }), name === "the last writes lost" ? "told" : "refused");
  });
}

const inEachDirectory = (script: string) => `cd "$1" && find . -type d | while read d; do (cd "$d"; ${script}); done`;
const strays = inEachDirectory(
  `for f in *; do [ -f "$f" ] && cp -p "$f" "$f.sync-conflict-1" && cp -p "$f" "$f 2"; echo junk > "._$f"; done; mkdir @eaDir; echo junk > .DS_Store`,
);

const handling = {
  "chmod -R 777": 'chmod -R 777 "$1"',
  "chmod 700": 'chmod 700 "$1"',
  "a copy under umask 077": 'umask 077; cp -r "$1" "$1.2"; rm -r "$1"; mv "$1.2" "$1"',
  "a copy under umask 002": 'umask 002; cp -r "$1" "$1.2"; rm -r "$1"; mv "$1.2" "$1"',
  "a move that leaves a link": 'mv "$1" "$1.real"; ln -s "$1.real" "$1"',
  "a stray lock file": 'touch "$1/kron.lock"',
  "stray files from other programs": strays,
};

for (const [name, script] of Object.entries(handling)) {
  test(`the data stays where it is after ${name}`, async () => {
    const shared = createSharedFolder();
    renameSync(await original(), join(shared, "kron"));

    for (const folder of [await original(), shared]) {
      sh(script, folder);
      is(await judge(folder), "ok");
    }
  });
}

test("a folder that Kron had to share keeps its jobs once it's private", async () => {
  const folder = createSharedFolder();
  await FolderApp.use(folder, (app) => app.add("a"));
  chmodSync(folder, 0o700);
  equal(await idsIn(folder), ["a"]);
});

test("a long path works", async () => {
  const folder = join(newPath(), "é ".repeat(60), "x".repeat(200), "data");
  mkdirSync(dirname(folder), { recursive: true });
  renameSync(await original(), folder);
  is(await judge(folder), "ok");
});

test("a link whose disk isn't mounted is refused, instead of starting empty", async () => {
  const [folder, shared] = [newPath(), createSharedFolder()];
  sh('ln -s /no/such/disk "$1"; ln -s /no/such/disk "$2/kron"; chmod 700 "$2"', folder, shared);

  is(await judge(folder), "refused");
  is(await judge(shared), "refused");
});

test.skipRest(process.getuid?.() === 0 ? undefined : "needs root");

test("another user's folder is refused, until you follow the advice", async () => {
  const folder = await original();
  sh('chown -R 41001 "$1"; chmod -R 777 "$1"', folder);

  const error = await FolderApp.start(folder).catch((thrown) => thrown);
  is(error.code, "KRON_DIR_UNUSABLE");
  match(error.hint, "chown -R");
  sh(error.hint.slice(error.hint.indexOf("chown -R")));
  is(await judge(folder), "ok");
});

test("another user's link isn't followed", async () => {
  const link = newPath();
  sh('ln -s "$1" "$2"; chown -h 41001 "$2"', await original(), link);
  is(await judge(link), "refused");
});

test.run();
