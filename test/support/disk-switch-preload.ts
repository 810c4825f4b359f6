/** Patches `node:fs` to obey a `DiskSwitch`. LMDB writes from native code, so it isn't affected. */

import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import threads from "node:worker_threads";
import type { DiskFault } from "./disk-switch.ts";

const dataDir = process.env.SWITCHED_DISK;
const pollMs = 50;
const slowSyncMs = 300;
/** These are only ever overwritten in place, which needs no space. */
const fixedSizeFiles = /kron\.(vote|sync)$/;

const { openSync, closeSync, writeSync, fdatasync, fdatasyncSync, fsyncSync } = fs;
const growingFiles = new Set<number>();
const isOn = (fault: DiskFault): boolean => fs.existsSync(`${dataDir}.${fault}`);

function blockWhileStalled(sync: (file: number) => void): (file: number) => void {
  return (file) => {
    while (isOn("stalled")) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, pollMs);
    sync(file);
  };
}

Object.assign(fs, {
  openSync(...args: Parameters<typeof openSync>): number {
    const [path, file] = [String(args[0]), openSync(...args)];
    if (path.startsWith(`${dataDir}/`) && !fixedSizeFiles.test(path)) growingFiles.add(file);
    else growingFiles.delete(file);
    return file;
  },
  closeSync(file: number): void {
    growingFiles.delete(file);
    closeSync(file);
  },
  writeSync(...args: Parameters<typeof writeSync>): number {
    if (!growingFiles.has(args[0]) || !isOn("full")) return writeSync(...args);
    throw Object.assign(new Error("ENOSPC: no space left on device (injected)"), { code: "ENOSPC", errno: -28 });
  },
  fdatasync(file: number, done: fs.NoParamCallback): void {
    const finish: fs.NoParamCallback = (error) => (isOn("stalled") ? setTimeout(finish, pollMs, error) : done(error));
    fdatasync(file, (error) => (isOn("slow") ? setTimeout(finish, slowSyncMs, error) : finish(error)));
  },
  fdatasyncSync: blockWhileStalled(fdatasyncSync),
  fsyncSync: blockWhileStalled(fsyncSync),
});

// Kron keeps NODE_OPTIONS out of its own threads, and a cluster's node writes from one.
class SwitchedWorker extends threads.Worker {
  constructor(entry: string | URL, options: threads.WorkerOptions = {}) {
    const execArgv = options.execArgv && [...options.execArgv, "--require", import.meta.filename];
    super(entry, { ...options, execArgv });
  }
}
Object.assign(threads, { Worker: SwitchedWorker });
syncBuiltinESMExports();
