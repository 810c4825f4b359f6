import { execFileSync, spawn } from "node:child_process";
import {
  chmodSync,
  existsSync,
  fstatSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { equal, is, match, ok, throws } from "uvu/assert";
import { repairDirectory } from "../../src/admin/repair-directory.ts";
import { prepareDirectory } from "../../src/disk/directory.ts";
import {
  acquireLock,
  identifyProcess,
  isStillRunning,
  type LockSystem,
  openLocked,
  readBootId,
  readHolder,
} from "../../src/disk/lock.ts";
import { nodeDisk, retryWhileInUse, syncDirectory } from "../../src/disk/node-disk.ts";
import { dataDirectory } from "../../src/disk/ownership.ts";
import type { ReportNotice } from "../../src/journal/format/errors.ts";
import type { FileJournal } from "../../src/journal/journal.ts";
import { createJournal } from "../../src/journal/opening.ts";
import { readJournal } from "../../src/journal/reader.ts";
import { isKronError, type KronError } from "../../src/primitives/errors.ts";
import { entryOf, numbersOf, open, TestClock, TestSink, testRandom } from "../journal/harness.ts";
import { openJournal } from "../support/open-journal.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";

const test = suite("lock and directory");
let root = "";
test.before(() => {
  root = mkdtempSync(join(tmpdir(), "kron-lock-"));
});
test.after(() => rmSync(root, { recursive: true, force: true }));

function errorOf(action: () => void): KronError | undefined {
  try {
    action();
  } catch (error) {
    if (isKronError(error)) return error;
    throw error;
  }
  return undefined;
}

test("acquireLock() is exclusive, reports the holder's PID, and leaves the lock file in place", () => {
  const lock = acquireLock(root);
  const lockError = errorOf(() => acquireLock(root));
  is(lockError?.code, "KRON_DIR_LOCKED");
  ok(lockError?.message.includes(String(process.pid)) && lockError.message.includes(root));
  equal(lockError?.details, { directory: root, pid: process.pid });
  lock.release();
  ok(existsSync(join(root, "kron.lock")));
  is(statSync(join(root, "kron.lock")).mode & 0o777, 0o600);
  acquireLock(root).release();
});

test("acquireLock() omits the holder's PID if it isn't written yet or is from a previous boot", () => {
  const lock = acquireLock(root);
  for (const text of ["", "{}", "null", '{"pid":1,"bootId":"another"}']) {
    writeFileSync(join(root, "kron.lock"), text);
    const lockError = errorOf(() => acquireLock(root));
    is(lockError?.code, "KRON_DIR_LOCKED");
    ok(lockError?.message.includes("another process"));
  }
  lock.release();
});

test("acquireLock() closes the file if it can't write its PID", () => {
  writeFileSync(join(root, "read-only"), "");
  let file = 0;
  const open = (): number => {
    file = openSync(join(root, "read-only"), "r");
    return file;
  };
  throws(() => acquireLock(root, { open }), /EINVAL|EBADF|EPERM/);
  throws(() => fstatSync(file), /EBADF/);
});

test("acquireLock() finds flock without a PATH", () => {
  const { PATH } = process.env;
  delete process.env.PATH;
  try {
    acquireLock(root).release();
  } finally {
    process.env.PATH = PATH;
  }
});

test("prepareDirectory() creates a private directory and its parents", () => {
  const path = join(root, "a", "b");
  prepareDirectory(path, nodeDisk);
  is(statSync(path).mode & 0o777, 0o700);
  prepareDirectory(path, nodeDisk);
});

test("prepareDirectory() rejects a symlink, a file, or a shared directory without modifying it", () => {
  const shared = join(root, "shared");
  mkdirSync(shared);
  writeFileSync(join(shared, "notes.txt"), "");
  chmodSync(shared, 0o755);
  const link = join(root, "link");
  symlinkSync(join(root, "a"), link);
  const file = join(root, "file");
  writeFileSync(file, "");
  for (const path of [shared, link, file]) {
    const lockError = errorOf(() => prepareDirectory(path, nodeDisk));
    is(lockError?.code, "KRON_DIR_UNUSABLE", path);
    ok(lockError?.hint);
  }
  is(statSync(shared).mode & 0o777, 0o755);
  const foreignDisk = new SimDisk();
  foreignDisk.createDirectory("/d");
  foreignDisk.stat = () => ({ kind: "directory", mode: 0o700, uid: 4_000_000, bytes: 0 });
  is(errorOf(() => prepareDirectory("/d", foreignDisk))?.code, "KRON_DIR_UNUSABLE");
  foreignDisk.stat = () => undefined;
  is(errorOf(() => prepareDirectory("/d", foreignDisk))?.code, "KRON_DIR_UNUSABLE");
});

test("prepareDirectory() tightens permissions on an empty or existing data directory and its files", () => {
  const path = join(root, "volume");
  for (const mode of [0o755, 0o775, 0o777, 0o2770]) {
    mkdirSync(path, { recursive: true });
    chmodSync(path, mode);
    prepareDirectory(path, nodeDisk);
    is(statSync(path).mode & 0o777, 0o700);
    acquireLock(path).release();
    // Kubernetes does this on every mount when `fsGroup` is set.
    chmodSync(path, 0o2770);
    chmodSync(join(path, "kron.lock"), 0o660);
    prepareDirectory(path, nodeDisk);
    is(statSync(join(path, "kron.lock")).mode & 0o777, 0o600);
    rmSync(path, { recursive: true });
  }
});

test("prepareDirectory() rejects a journal that another user could have planted", () => {
  const path = join(root, "planted");
  mkdirSync(path);
  chmodSync(path, 0o777);
  writeFileSync(join(path, "kron.aof"), "");
  const stat: typeof nodeDisk.stat = (at) => {
    const found = nodeDisk.stat(at);
    return found?.kind === "file" ? { ...found, uid: 4_000_000 } : found;
  };
  match(
    errorOf(() => prepareDirectory(path, { ...nodeDisk, stat }))?.message ?? "",
    /kron.aof is owned by another user/,
  );
});

test("prepareDirectory() only warns on a file system without owners or permissions", () => {
  const path = join(root, "exfat");
  mkdirSync(path);
  const otherUid = () => 4_000_000;
  const notices: string[] = [];
  const report: ReportNotice = ({ kind }) => notices.push(kind);
  is(errorOf(() => prepareDirectory(path, nodeDisk, report, otherUid))?.code, "KRON_DIR_UNUSABLE");
  equal(notices, []);
  prepareDirectory(path, nodeDisk, report, otherUid, () => false);
  equal(notices, ["permissions-unsupported"]);
  equal(readdirSync(path), [".gitignore"]);
});

test("prepareDirectory() adds a .gitignore but doesn't overwrite an existing one", () => {
  const path = join(root, "repository");
  prepareDirectory(path, nodeDisk);
  is(readFileSync(join(path, ".gitignore"), "utf8"), "*\n");
  writeFileSync(join(path, ".gitignore"), "mine");
  prepareDirectory(path, nodeDisk);
  is(readFileSync(join(path, ".gitignore"), "utf8"), "mine");
});

test("prepareDirectory() writes only through the provided disk", () => {
  const disk = new SimDisk();
  prepareDirectory(root, disk);
  is(String(disk.contents(join(root, ".gitignore"))), "*\n");
  equal(existsSync(join(root, ".gitignore")), false);
});

test("dataDirectory() picks a private subdirectory of a shared directory", () => {
  const path = join(root, "app");
  const inner = join(path, "kron");
  is(dataDirectory(path), path, "doesn't exist yet");
  mkdirSync(path);
  chmodSync(path, 0o755);
  is(dataDirectory(path), path, "empty and owned by us");
  is(dataDirectory(path, 4_000_000), inner, "empty and owned by another user");
  writeFileSync(join(path, "app.js"), "");
  is(dataDirectory(path), inner);
  prepareDirectory(inner, nodeDisk);
  is(dataDirectory(path), inner);
  is(dataDirectory(inner), inner);
  chmodSync(path, 0o700);
  is(dataDirectory(path), path, "private");
  chmodSync(path, 0o755);
  writeFileSync(join(path, "kron.aof"), "");
  is(dataDirectory(path), path, "a data directory whose mode was changed");
  is(dataDirectory(join(path, "app.js")), join(path, "app.js"));
  const home = process.env.KRON_HOME;
  process.env.KRON_HOME = "";
  is(dataDirectory(undefined), resolve(".kron"));
  if (home === undefined) delete process.env.KRON_HOME;
  else process.env.KRON_HOME = home;
});

test("a journal on a real disk has private files, allows one writer, and can be read back", async () => {
  const directory = join(root, "journal");
  const options = { directory, acquireLock };
  const first = open(nodeDisk, options);
  for (let number = 1; number <= 50; number += 1) first.journal.propose(entryOf(number, 200));
  is(errorOf(() => open(nodeDisk, options))?.code, "KRON_DIR_LOCKED");
  await first.journal.close();
  for (const name of nodeDisk.list(directory)) is(nodeDisk.stat(join(directory, name))?.mode, 0o600, name);
  is(readJournal(directory, nodeDisk, () => undefined).lastIndex, 50);
  is(readJournal(join(root, "nowhere"), nodeDisk, () => undefined).verdict.kind, "missing");
  const second = open(nodeDisk, options);
  is(numbersOf(second.replayed).length, 50);
  await second.journal.close();
  is(JSON.parse(readFileSync(join(directory, "kron.lock"), "utf8")).pid, process.pid);
  const bad = errorOf(() =>
    open(
      {
        ...nodeDisk,
        list: () => {
          throw Object.assign(new Error("EIO"), { code: "EIO" });
        },
      },
      options,
    ),
  );
  is(bad?.code, "KRON_DIR_UNUSABLE");
});

test("nodeDisk reports what exists at a path", () => {
  is(nodeDisk.stat(join(root, "nowhere")), undefined);
  is(nodeDisk.stat(join(root, "link"))?.kind, "other");
  is(nodeDisk.stat(root)?.kind, "directory");
});

/** Returns a fake system whose `flock` command always produces `result`. */
function flockSystem(result: ReturnType<LockSystem["flock"]>): LockSystem {
  return { platform: "linux", open: openSync, flock: () => result };
}

test("openLocked() retries when flock times out because the machine was suspended", () => {
  const error = Object.assign(new Error("spawnSync flock ETIMEDOUT"), { code: "ETIMEDOUT" });
  let count = 0;
  const flock = () => (count++ === 0 ? { error, status: null, stderr: "" } : { status: 0, stderr: "" });
  const file = openLocked(join(root, "kron.lock"), { platform: "linux", open: openSync, flock });
  equal([typeof file, count], ["number", 2]);
});

test("openLocked() distinguishes a held lock from unsupported locking and a missing flock command", () => {
  const path = join(root, "kron.lock");
  const exited = { status: 1, stderr: "" };
  is(openLocked(path, flockSystem(exited)), undefined);
  const cases = [
    [{ status: 1, stderr: "flock: No locks available\n" }, /: flock: No locks available$/, /local file system/],
    [{ status: 71, stderr: "" }, /flock exited with code 71/, /local file system/],
    [
      { ...exited, error: Object.assign(new Error("x"), { code: "ENOENT" }) },
      /`flock` command isn't installed/,
      /util-linux or busybox/,
    ],
    [{ ...exited, error: new Error("spawnSync flock EAGAIN") }, /EAGAIN/, /local file system/],
  ] as const;
  for (const [failure, message, hint] of cases) {
    const lockError = errorOf(() => openLocked(path, flockSystem(failure)));
    is(lockError?.code, "KRON_DIR_UNUSABLE");
    match(lockError?.message ?? "", message);
    match(lockError?.hint ?? "", hint);
  }
  acquireLock(root).release();
});

test("openLocked() uses open() flags on macOS and Windows", () => {
  for (const [platform, flag, busyCode] of [
    ["darwin", 0x24, "EAGAIN"],
    ["win32", 0x1000_0000, "EBUSY"],
  ] as const) {
    let failure: string | undefined;
    const open: LockSystem["open"] = (_path, flags) => {
      is(flags & flag, flag);
      if (failure !== undefined) throw Object.assign(new Error(failure), { code: failure });
      return 42;
    };
    const system: LockSystem = { ...flockSystem({ status: 1, stderr: "" }), platform, open };
    is(openLocked("x", system), 42);
    failure = busyCode;
    const lock = acquireLock(root, { platform: "win32" });
    is(openLocked(join(root, "kron.lock"), system), undefined);
    lock.release();
    failure = "EROFS";
    throws(() => openLocked("x", system), /EROFS/);
  }
});

test("on Windows, records the holder in a second file and retries a lock that has no holder", () => {
  const path = join(root, "kron.lock");
  let busyCount = 0;
  const open: LockSystem["open"] = () => {
    if (busyCount++ === 0) throw Object.assign(new Error("EBUSY"), { code: "EBUSY" });
    return 42;
  };
  const system: LockSystem = { ...flockSystem({ status: 1, stderr: "" }), platform: "win32", open };
  const lock = acquireLock(root, { platform: "win32" });
  is(readHolder(path, "win32"), process.pid);
  is(openLocked(path, system), undefined);
  lock.release();
  is(readHolder(path, "win32"), undefined);
  busyCount = 0;
  is(openLocked(path, system), 42);
});

test("retryWhileInUse() waits up to two seconds for a busy file on Windows", () => {
  const describeRetry = (platform: string, ...codes: readonly string[]): string => {
    const remaining = [...codes];
    let waitedMs = 0;
    const work = (): string => {
      const code = remaining.shift();
      if (code === undefined) return "done";
      throw Object.assign(new Error(code), { code });
    };
    const pause = (ms: number): void => {
      waitedMs += ms;
    };
    try {
      return `${retryWhileInUse(work, platform, pause)} after ${waitedMs}`;
    } catch (error) {
      return `${(error as Error).message} after ${waitedMs}`;
    }
  };
  is(describeRetry("win32", "EBUSY", "EPERM", "EACCES"), "done after 50");
  is(describeRetry("win32", "ENOENT"), "ENOENT after 0");
  is(describeRetry("win32", ...Array(100).fill("EBUSY")), "EBUSY after 2000");
  is(describeRetry("linux", "EBUSY"), "EBUSY after 0");
});

test("releases a killed process's lock immediately, even if its children survive", async () => {
  const module = new URL("../../src/disk/lock.js", import.meta.url).href;
  // One child starts before the lock is acquired and one after. Both outlive their parent.
  const script = `
    const { spawn } = require("node:child_process");
    const child = () => spawn("sleep", ["60"], { detached: true, stdio: "ignore" }).pid;
    import(${JSON.stringify(module)}).then(({ acquireLock }) => {
      const first = child();
      acquireLock(${JSON.stringify(root)});
      console.log(JSON.stringify([first, child()]));
      setInterval(() => undefined, 1000);
    });`;
  const holder = spawn(process.execPath, ["-e", script], { stdio: ["ignore", "pipe", "inherit"] });
  const output = await new Promise<Buffer>((resolve) => holder.stdout.once("data", resolve));
  const children = JSON.parse(String(output)) as number[];
  try {
    is(errorOf(() => acquireLock(root))?.details?.pid, holder.pid);
    holder.kill("SIGKILL");
    await new Promise((resolve) => holder.once("exit", resolve));
    acquireLock(root).release();
  } finally {
    for (const pid of children) process.kill(pid, "SIGKILL");
  }
});

test("isStillRunning() goes by the PID if the start time is unknown", () => {
  equal(isStillRunning({ pid: process.pid, startTicks: 0 }), true);
});

test("a process identifies itself as other processes do, even under emulation", () => {
  const url = new URL("../../src/disk/lock.js", import.meta.url);
  const script = `import("${url}").then((lock) => console.log(JSON.stringify(lock.identifyProcess(${process.pid}))))`;
  const fromOutside = JSON.parse(execFileSync(process.execPath, ["-e", script], { encoding: "utf8" }));
  equal(identifyProcess(process.pid), fromOutside);
});

test("identifyProcess() has no start time for a nonexistent process", () => {
  // Higher than the maximum PID on any OS.
  const pid = 2 ** 30;
  equal(identifyProcess(pid), { pid, startTicks: 0 });
  equal([isStillRunning(identifyProcess(pid)), isStillRunning(identifyProcess(process.pid))], [false, true]);
});

test("readBootId() returns an empty string if the OS has no boot ID", () => {
  is(readBootId(join(root, "nowhere")), "");
});

test("prepareDirectory() skips ownership and permission checks on platforms without them", () => {
  const path = join(root, "no-uids");
  mkdirSync(path);
  chmodSync(path, 0o755);
  prepareDirectory(path, nodeDisk, undefined, () => undefined);
  is(statSync(path).mode & 0o777, 0o755);
});

test("openJournal() and repairDirectory() acquire the directory lock", async () => {
  const directory = join(root, "locked");
  const clock = new TestClock();
  const journal = await openJournal(
    {
      directory,
      disk: nodeDisk,
      clock,
      random: testRandom(),
      durability: { kind: "always" },
      profile: "edge",
      report: () => undefined,
    },
    () => undefined,
  );
  is(errorOf(() => acquireLock(directory))?.code, "KRON_DIR_LOCKED");
  is((await repairDirectory(directory, true).catch((error) => error)).code, "KRON_DIR_LOCKED");
  await journal.close();
  is((await repairDirectory(directory, true)).outcome, "nothing to do");
  acquireLock(directory).release();
});

test("creates, prunes, and reopens a journal from a snapshot with a real disk and lock", async () => {
  const directory = join(root, "restored");
  const uuid = new Uint8Array(16).fill(3);
  createJournal(directory, nodeDisk, { uuid, firstIndex: 8 });
  const clock = new TestClock();
  const limits = { minSegmentBytes: 65_536, maxSegmentBytes: 65_536 };
  const options = {
    ...({ directory, disk: nodeDisk, clock, random: testRandom(), profile: "standard", limits } as const),
    ...({ durability: { kind: "always" }, report: () => undefined } as const),
  };
  const open = (index: number, found: number[]): Promise<FileJournal> => {
    return openJournal(options, (replayedIndex) => found.push(replayedIndex), { index, term: 0, uuid });
  };
  const journal = await open(7, []);
  is(errorOf(() => createJournal(directory, nodeDisk, { uuid, firstIndex: 8 }))?.code, "KRON_DIR_LOCKED");
  const sink = new TestSink();
  journal.start(sink);
  for (let index = 8; index < 30; index += 1) {
    journal.propose(entryOf(index, 20_000));
    await journal.synced(index);
  }
  is(journal.segmentCount, 8);
  const { segments, bytes } = await journal.dropBefore(20);
  equal([segments, journal.firstIndex], [4, 20]);
  ok(bytes > 4 * 60_000);
  await journal.close();
  is(readdirSync(directory).filter((name) => name.startsWith("kron.aof")).length, 4);
  const found: number[] = [];
  await (await open(25, found)).close();
  equal(found, [26, 27, 28, 29]);
});

test("nodeDisk rejects an exclusive create if the file exists", () => {
  const path = join(root, "exclusive");
  nodeDisk.close(nodeDisk.openWrite(path, { create: true, exclusive: true }));
  throws(() => nodeDisk.openWrite(path, { create: true, exclusive: true }), /EEXIST/);
});

test("syncDirectory() is a no-op on Windows", () => {
  syncDirectory(join(root, "nowhere"), "win32");
  throws(() => syncDirectory(join(root, "nowhere"), process.platform), /ENOENT/);
});

test("createDirectory() creates parent directories and throws if it can't", () => {
  const path = join(root, "new/parent/child");
  nodeDisk.createDirectory(path);
  nodeDisk.createDirectory(path);
  is(statSync(path).mode & 0o777, 0o700);
  // Under /proc, mkdir fails with ENOENT even though the parent exists.
  if (process.platform === "linux") throws(() => nodeDisk.createDirectory("/proc/none/kron"), /ENOENT/);
});

test.skipRest(process.platform === "linux" ? undefined : "requires the flock command");

test("release() frees the lock while a child process has a copy of its descriptor", () => {
  let file: number | undefined;
  const open = (path: string): number | undefined => {
    file = openLocked(path);
    return file;
  };
  const lock = acquireLock(root, { open });

  // This stands in for a child that another thread has forked, and that hasn't called exec yet.
  const child = spawn("sleep", ["60"], { stdio: ["ignore", "ignore", "ignore", file] });
  try {
    lock.release();
    is(errorOf(() => acquireLock(root).release())?.code, undefined);
  } finally {
    child.kill("SIGKILL");
  }
});

test.run();
