/** Helpers that run the built CLI against data directories written by a real runtime. */

import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import type { InternalOptions } from "../../src/config/kron-options.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import type { Disk } from "../../src/ports.ts";
import { VirtualClock } from "../../src/testing.ts";
import { filesUnder } from "../support/copy-directory.ts";
import { Kron } from "../support/shipped.ts";
import { KronBatch, type Result } from "./kron-batch.ts";

const shippedPath = repositoryPath("dist/lib/kron.js");

/** The bundled CLI, or the build named by `TEST_KRON_PROGRAM` when collecting coverage. */
export const programPath =
  process.env.TEST_KRON_PROGRAM === undefined ? shippedPath : repositoryPath(process.env.TEST_KRON_PROGRAM);

/** The body of a shell script that stands in for an installed `kron`. */
export const shimScriptBody = `exec "${process.execPath}" "${programPath}" "$@"`;

let batch: KronBatch | undefined;

/**
 * Runs `kron` synchronously. `KRON_HOME` and the color variables are unset unless `env` sets them. Commands without
 * `input` share one lazily started process.
 */
export function kron(args: readonly string[], env: Readonly<Record<string, string>> = {}, input = ""): Result {
  if (input === "") {
    batch ??= new KronBatch();
    return batch.runSync(args, env);
  }
  const { KRON_HOME: _home, KRON_STORE: _store, FORCE_COLOR: _force, NO_COLOR: _no, ...rest } = process.env;
  const { path, variables } = programFor(args);
  const { status, stdout, stderr } = spawnSync(process.execPath, [path, ...args], {
    encoding: "utf8",
    input,
    env: { ...rest, ...variables, TZ: "UTC", ...env },
    maxBuffer: 64 * 1024 * 1024,
  });
  return { exitCode: status, stdout, stderr };
}

const instrumentedCommands = new Set<string>();

/**
 * Picks the build and environment for a command. Coverage doubles a command's run time, so only the first use of each
 * combination of subcommands and flags is instrumented.
 */
export function programFor(args: readonly string[]): { readonly path: string; readonly variables: NodeJS.ProcessEnv } {
  const signature = args.filter((arg) => /^[a-z-]+$/.test(arg)).join(" ");
  if (instrumentedCommands.has(signature)) return { path: shippedPath, variables: { NODE_V8_COVERAGE: undefined } };
  instrumentedCommands.add(signature);
  return { path: programPath, variables: {} };
}

/** Runs `kron` with `--json`, asserts the exit code, and returns the parsed output. */
export function kronJson(args: readonly string[], exitCode = 0): Record<string, unknown> {
  const result = kron([...args, "--json"]);
  assert.is(result.exitCode, exitCode, `${args.join(" ")}: ${result.stderr || result.stdout}`);
  const value = JSON.parse(result.stdout) as Record<string, unknown>;
  assert.is(value.version, 1);
  return value;
}

const scratchDirectories: string[] = [];

/** Creates a temporary directory that's removed when the process exits. */
export function scratchDirectory(): string {
  if (scratchDirectories.length === 0) {
    process.on("exit", () => {
      for (const path of scratchDirectories) rmSync(path, { recursive: true, force: true });
    });
  }
  const path = mkdtempSync(join(tmpdir(), "kron-cli-"));
  scratchDirectories.push(path);
  return path;
}

/** Captures a directory's contents and metadata, to prove that a command didn't modify it. */
export function fingerprint(directory: string): object {
  const files = filesUnder(directory).map((name) => {
    const path = join(directory, name);
    const { mtimeMs, ctimeMs, mode, size } = statSync(path);
    return {
      name,
      mtimeMs,
      ctimeMs,
      mode,
      size,
      sha256: createHash("sha256").update(readFileSync(path)).digest("hex"),
    };
  });
  const { mtimeMs, ctimeMs, mode } = statSync(directory);
  return { mtimeMs, ctimeMs, mode, files };
}

/** A disk that completes syncs within a few event loop iterations, so the virtual clock waits for them. */
export const fastSyncDisk: Disk = {
  ...nodeDisk,
  syncData(file, done) {
    nodeDisk.syncDataNow(file);
    setImmediate(() => done(null));
  },
};

/** The `--now` value to use with `exampleDirectory`, whose last write is at 2026-03-30T01:30:00Z. */
export const exampleNow = "2026-03-30T02:00:00Z";

/** Creates a data directory with six timers and 27.5 hours of history, spanning Riga's spring DST transition. */
export async function exampleDirectory(): Promise<string> {
  const dataDir = join(scratchDirectory(), "data");
  const clock = new VirtualClock("2026-03-28T22:00:00Z");
  const runtime = new Kron({ dataDir, clock, disk: fastSyncDisk, logger: quiet } as InternalOptions);
  const payload = { count: 1n, bytes: new Uint8Array([104, 105]), text: "ü\u202e" };
  await runtime.schedule("nightly", { cron: "30 3 * * *", timezone: "Europe/Riga", payload }, () => "ok");
  await runtime.schedule("flaky", { every: "10h", overlap: "skip", retry: { maxAttempts: 2 } }, () => {
    const details = { exitCode: 2n, stderr: "bad \u001b[31m" };
    throw Object.assign(new Error("boom \u001b[31mred\nsecond line"), { details });
  });
  await runtime.schedule("fixed", { every: "6h" }, () => undefined);
  await runtime.schedule("paused", { cron: "*/5 * * * *" }, () => undefined);
  await runtime.schedule("once", { after: "5m" }, () => undefined);
  await runtime.schedule("gone", { every: "1h" }, () => undefined);
  await runtime.start();
  await runtime.timers.pause("paused");
  await clock.advance("3h");
  await runtime.timers.cancel("gone");
  await runtime.timers.trigger("nightly");
  await clock.advance("24h30m");
  await runtime.shutdown();
  return dataDir;
}
