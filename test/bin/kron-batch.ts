/**
 * Runs CLI commands sequentially in one process, to pay for Node.js startup and module loading only once.
 *
 * Requests and responses use named pipes, which a test can wait on synchronously. Command output goes to files.
 */

import { spawn, spawnSync } from "node:child_process";
import {
  closeSync,
  mkdtempSync,
  openSync,
  read,
  readFileSync,
  readSync,
  rmSync,
  truncateSync,
  writeSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";

/** A command's exit code and output. */
export interface Result {
  readonly exitCode: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** One command, sent as a line of JSON. */
export interface BatchRequest {
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
}

/** The file descriptors on which the child reads requests and writes exit codes. */
export const requestFd = 3;
export const responseFd = 4;

const maxResponseBytes = 16;

/** Runs one command at a time in a lazily started child process, which exits with this one. */
export class KronBatch {
  readonly #directory = mkdtempSync(join(tmpdir(), "kron-batch-"));
  readonly #response = Buffer.alloc(maxResponseBytes);
  #pipes: { readonly requests: number; readonly responses: number } | undefined;

  constructor() {
    const mkfifo = spawnSync("mkfifo", [this.#path("requests"), this.#path("responses")]);
    if (mkfifo.status !== 0) throw new Error(`Cannot create named pipes: ${mkfifo.error ?? mkfifo.stderr}`);
    process.once("exit", () => {
      this.end();
      rmSync(this.#directory, { recursive: true, force: true });
    });
  }

  /** Runs a command without blocking this process. */
  async run(args: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<Result> {
    const responses = this.#send({ args, env });
    const { bytesRead } = await promisify(read)(responses, this.#response, 0, maxResponseBytes, null);
    return this.#result(bytesRead);
  }

  /** Runs a command, blocking this process until it finishes. */
  runSync(args: readonly string[], env: Readonly<Record<string, string>> = {}): Result {
    return this.#result(readSync(this.#send({ args, env }), this.#response));
  }

  /** Stops the child process. The next command starts a new one. */
  end(): void {
    if (this.#pipes === undefined) return;
    closeSync(this.#pipes.requests);
    // Wait for the child to exit, since it may still be writing coverage data.
    while (readSync(this.#pipes.responses, this.#response) > 0);
    closeSync(this.#pipes.responses);
    this.#pipes = undefined;
  }

  #send(request: BatchRequest): number {
    this.#pipes ??= this.#start();
    writeSync(this.#pipes.requests, `${JSON.stringify(request)}\n`);
    return this.#pipes.responses;
  }

  #result(length: number): Result {
    const [exitCode, hasExited] = this.#response.toString("latin1", 0, length).split(" ");
    if (exitCode === "" || hasExited !== undefined) this.end();
    const printed = ["stdout", "stderr"].map((name) => {
      const text = readFileSync(this.#path(name), "utf8");
      if (text !== "") truncateSync(this.#path(name));
      return text;
    });
    const [stdout = "", stderr = ""] = printed;
    return { exitCode: exitCode === "" ? null : Number(exitCode), stdout, stderr };
  }

  #start(): { readonly requests: number; readonly responses: number } {
    const { KRON_HOME: _home, KRON_STORE: _store, FORCE_COLOR: _force, NO_COLOR: _no, ...env } = process.env;
    const requests = this.#open("requests");
    const responses = this.#open("responses");
    const files = ["stdout", "stderr"].map((name) => openSync(this.#path(name), "a", 0o600));
    const child = spawn(process.execPath, [repositoryPath("dist/test/bin/kron-batch-child.js")], {
      env: { ...env, TZ: "UTC" },
      stdio: ["ignore", ...files, requests.reader, responses.writer],
    });
    child.unref();
    for (const file of [...files, requests.reader, responses.writer]) closeSync(file);
    return { requests: requests.writer, responses: responses.reader };
  }

  /** Opens both ends of a named pipe. Opening either alone would block, so hold a read-write descriptor meanwhile. */
  #open(name: string): { readonly reader: number; readonly writer: number } {
    const both = openSync(this.#path(name), "r+");
    const descriptors = { reader: openSync(this.#path(name), "r"), writer: openSync(this.#path(name), "w") };
    closeSync(both);
    return descriptors;
  }

  #path(name: string): string {
    return join(this.#directory, name);
  }
}
