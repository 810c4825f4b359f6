/**
 * Starts a process whose standard streams can be opened by name, as in `echo failed > /dev/stderr`.
 *
 * Node's "pipes" are socket pairs, which Linux can't reopen, and Node has no binding for pipe(2). So output goes through
 * FIFOs whose names we've removed, and input comes from a nameless file. A FIFO wouldn't do there, because opening it
 * blocks once its writer has finished. Without `mkfifo`, /proc, or a writable temporary directory, we settle for Node's
 * pipes.
 */

import { type ChildProcess, type SpawnOptions, spawn, spawnSync } from "node:child_process";
import { closeSync, constants, fchmodSync, openSync, writeFileSync } from "node:fs";
import { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { isMainThread } from "node:worker_threads";
import type { CancelWait } from "../../ports.ts";
import { ignoreErrors } from "../../primitives/errors.ts";
import { createTempDirectory } from "../own-directory.ts";
import { systemClock } from "../system.ts";
import { isBun } from "./bun.ts";

export interface PipedSpawnOptions extends Omit<SpawnOptions, "stdio"> {
  /** The whole of its standard input. By default, it has none. */
  readonly input?: Uint8Array | undefined;
  readonly hasIpc?: boolean;
}

interface Pipe {
  readonly reader: Readable;
  readonly writeFd: number;
}

const needsRealPipes = process.platform === "linux" && !("deno" in process.versions);
/** Each call to `mkfifo` costs as much as starting a command, so it makes several, and more if they go quickly. */
const fifosPerBatch = { usual: 16, busy: 96 };
/** A batch that's used up within this long counts as busy. */
const busyBatchMs = 1_000;
/** What's left of a busy batch is closed after this long, so that a burst doesn't cost an idle app its descriptors. */
const busyBatchLifetimeMs = 5_000;
const mkfifoTimeoutMs = 5_000;
/** The read ends of unused FIFOs. */
const spareFifos: number[] = [];
let lastBatchAtMs = Number.NEGATIVE_INFINITY;
let cancelExpiry: CancelWait | undefined;

/**
 * Like `spawn` with piped output, except that the child's `close` event doesn't wait for `stdout` and `stderr`. Watch
 * those for their own.
 */
export function spawnWithPipes(program: string, args: readonly string[], options: PipedSpawnOptions): ChildProcess {
  const { input, hasIpc = false, ...spawnOptions } = options;
  const inputFd = input !== undefined && needsRealPipes ? ignoreErrors(() => openInput(input)) : undefined;
  const [stdout, stderr] = needsRealPipes ? [ignoreErrors(openPipe), ignoreErrors(openPipe)] : [];

  try {
    const child = spawn(program, args, {
      ...spawnOptions,
      stdio: [
        inputFd ?? (input === undefined ? "ignore" : "pipe"),
        stdout?.writeFd ?? "pipe",
        stderr?.writeFd ?? "pipe",
        ...(hasIpc ? ["ipc" as const] : []),
      ],
    });

    if (stdout !== undefined) child.stdout ??= stdout.reader;
    if (stderr !== undefined) child.stderr ??= stderr.reader;
    // The program may exit without reading all of its input.
    child.stdin?.on("error", () => undefined).end(input);
    return child;
  } finally {
    // If the spawn failed, this also ends the readers.
    for (const fd of [inputFd, stdout?.writeFd, stderr?.writeFd]) if (fd !== undefined) closeSync(fd);
  }
}

/**
 * Hands one of a child's output streams to a process that discards it. Whoever still has the other end can then keep
 * writing, even after this process has exited, instead of being killed by SIGPIPE.
 */
export function discardOutput(stream: Readable): void {
  if (!stream.readableEnded && !stream.destroyed) ignoreErrors(() => startCat(stream, "ignore"));
}

function openInput(bytes: Uint8Array): number {
  return inTempDirectory((directory) => {
    const path = join(directory, "input");
    writeFileSync(path, bytes);
    return openForAnyUser(path, constants.O_RDONLY, 0o444);
  });
}

function openPipe(): Pipe {
  if (spareFifos.length === 0) inTempDirectory(createFifos);
  const readFd = spareFifos.pop() as number;

  let writeFd: number | undefined;
  try {
    writeFd = openSync(`/proc/self/fd/${readFd}`, constants.O_WRONLY);
    return { reader: createReader(readFd), writeFd };
  } catch (error) {
    for (const fd of [readFd, writeFd]) if (fd !== undefined) closeSync(fd);
    throw error;
  }
}

function createFifos(directory: string): void {
  const clock = systemClock();
  const nowMs = clock.monotonicMs();
  const isBusy = nowMs - lastBatchAtMs < busyBatchMs;
  lastBatchAtMs = nowMs;
  cancelExpiry?.();
  cancelExpiry = isBusy ? clock.wakeAfter(busyBatchLifetimeMs, closeSpareFifos, false) : undefined;

  const length = isBusy ? fifosPerBatch.busy : fifosPerBatch.usual;
  const paths = Array.from({ length }, (_, index) => join(directory, String(index)));
  spawnSync("mkfifo", paths, { env: toolEnvironment(), stdio: "ignore", timeout: mkfifoTimeoutMs });
  for (const path of paths) spareFifos.push(openForAnyUser(path, constants.O_RDONLY | constants.O_NONBLOCK, 0o666));
}

function closeSpareFifos(): void {
  for (const fd of spareFifos.splice(0)) closeSync(fd);
}

/** Takes over `fd`, unless it throws. */
function createReader(fd: number): Readable {
  if (isMainThread && !isBun) return new Socket({ fd, readable: true, writable: false });

  // A thread closes every descriptor that it has opened when it exits, even if a socket has closed it already and the
  // number is someone else's by then. Bun has no sockets on descriptors.
  const { pid, stdout } = startCat(fd, "pipe");
  if (pid === undefined || stdout === null) throw new Error("Cannot start cat");
  closeSync(fd);
  return stdout;
}

/** It exits when its input ends, and not with this process or its group. */
function startCat(input: number | Readable, output: "pipe" | "ignore"): ChildProcess {
  const cat = spawn("cat", [], { cwd: "/", env: toolEnvironment(), detached: true, stdio: [input, output, "ignore"] });
  cat.on("error", () => undefined).unref();
  return cat;
}

/** The program may switch to another user. Nobody else can reach the file, since it's about to lose its name. */
function openForAnyUser(path: string, flags: number, mode: number): number {
  const fd = openSync(path, flags);
  ignoreErrors(() => fchmodSync(fd, mode));
  return fd;
}

function inTempDirectory<Result>(use: (directory: string) => Result): Result {
  const directory = createTempDirectory(tmpdir(), "kron-");
  try {
    return use(directory.path);
  } finally {
    directory.remove();
  }
}

/** System directories come first, because npm puts packages' bin directories on the PATH. */
function toolEnvironment(): NodeJS.ProcessEnv {
  return { PATH: ["/usr/bin", "/bin", process.env.PATH].filter(Boolean).join(":") };
}
