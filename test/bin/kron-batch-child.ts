/**
 * The child process behind `kron-batch.ts`. Runs commands one at a time, and treats a command as finished when the
 * event loop is empty, just as a separate process would.
 */

import { readSync, writeSync } from "node:fs";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { type BatchRequest, requestFd, responseFd } from "./kron-batch.ts";

// The bundle loads twice as fast, but coverage needs the unbundled build.
const path = process.env.TEST_KRON_PROGRAM === undefined ? "dist/lib/main.js" : "dist/bin/main.js";
const { main } = (await import(repositoryPath(path))) as typeof import("../../bin/main.ts");
const baseEnv = { ...process.env };
let isWorking = false;
// Some commands record the path that they were started with.
process.argv[1] = repositoryPath("dist/lib/kron.js");

process.on("beforeExit", () => {
  if (isWorking) writeSync(responseFd, String(process.exitCode ?? 0));
  isWorking = false;
  process.exitCode = 0;
  const request = nextRequest();
  if (request === undefined) return;
  for (const name of Object.keys(process.env)) if (!(name in baseEnv)) delete process.env[name];
  Object.assign(process.env, baseEnv, request.env);
  isWorking = true;
  // `beforeExit` only fires again if the event loop has work to do, so give it some in case the command is synchronous.
  setImmediate(() => undefined);
  void main(request.args);
});

// A command may exit the process, either explicitly or through an uncaught error.
process.on("exit", (exitCode) => {
  if (isWorking) writeSync(responseFd, `${exitCode} exited`);
});

function nextRequest(): BatchRequest | undefined {
  const chunks: Buffer[] = [];
  for (const chunk = Buffer.alloc(65_536); ;) {
    const length = readSync(requestFd, chunk);
    if (length === 0) return undefined;
    chunks.push(Buffer.from(chunk.subarray(0, length)));
    if (chunk[length - 1] === 10) return JSON.parse(Buffer.concat(chunks).toString("utf8")) as BatchRequest;
  }
}
