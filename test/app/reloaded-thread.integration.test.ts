/** `nuxt dev` runs the app in a thread, and after an edit, starts another without waiting for the first to stop. */

import { on } from "node:events";
import { Worker } from "node:worker_threads";
import * as assert from "uvu/assert";
import { scratchDirectory } from "../bin/command-line.ts";
import { libraryPath } from "../support/library-path.ts";
import { suite } from "../support/suite.ts";

const test = suite("an app in a reloaded thread");

const app = `
  const { parentPort, workerData } = require("node:worker_threads");
  const { kron } = require(workerData.libraryPath);

  const report = (message) => parentPort.postMessage(message);
  const logger = { debug() {}, info() {}, error() {}, warn: ({ dataDir }) => dataDir && report("waiting") };
  kron.configure({ dataDir: workerData.dataDir, logger });
  kron.start().then(() => "started", (error) => error.code).then(report);
  parentPort.on("message", () => kron.shutdown());`;

const scenarios: readonly [title: string, outcome: string, act: (previous: Worker, next: Worker) => unknown][] = [
  ["start() waits for the previous thread to shut down", "started", (previous) => previous.postMessage("stop")],
  ["start() waits for the previous thread to be terminated", "started", (previous) => previous.terminate()],
  ["shutdown() ends the wait", "KRON_STOPPED", (_previous, next) => next.postMessage("stop")],
  ["start() gives up if the other thread stays", "KRON_DIR_LOCKED", () => undefined],
];

for (const [title, outcome, act] of scenarios) {
  test(title, async () => {
    const dataDir = scratchDirectory();
    await using previous = startThread(dataDir);
    assert.is(await previous.report(), "started");
    await using next = startThread(dataDir);
    assert.is(await next.report(), "waiting");

    await act(previous.worker, next.worker);
    assert.is(await next.report(), outcome);
  });
}

test.run();

function startThread(dataDir: string) {
  const worker = new Worker(app, { eval: true, workerData: { libraryPath, dataDir } });
  const messages = on(worker, "message");
  return {
    worker,
    report: async (): Promise<unknown> => (await messages.next()).value?.[0],
    [Symbol.asyncDispose]: async () => void (await worker.terminate()),
  };
}
