/**
 * The entry point of a module host process. It relays messages between Node's IPC channel and a `ModulePool`, and takes
 * the thread count and `HostLimits.ignoresHeapFlags` as its arguments. When the channel closes, it aborts its attempts
 * and then terminates any that remain.
 */

import { plainFields, plainText } from "../../handler/log-fields.ts";
import { KronError } from "../../primitives/errors.ts";
import { readRssBytes } from "../../system/process/resident-memory.ts";
import { systemClock, yieldToEventLoop } from "../../system/system.ts";
import { pollUntil } from "../../system/waiting.ts";
import type { HostReport } from "./module-hosts.ts";
import { ModulePool } from "./module-pool.ts";
import type { PoolMessage, PoolRequest } from "./module-protocol.ts";

/** How long attempts get to stop after the parent process exits. */
const graceMs = 1_000;
/** How long to wait for the threads to close before killing the process. */
const closeTimeoutMs = 1_000;
const reportIntervalMs = 1_000;

const [threads, ignoresHeapFlags] = process.argv.slice(2);
// This thread has already applied them, and programs that a module starts still inherit them.
if (ignoresHeapFlags === "true")
  process
    .getBuiltinModule("node:v8")
    .setFlagsFromString("--max-old-space-size=0 --max-semi-space-size=0 --max-heap-size=0");

const clock = systemClock();
const unsent: PoolMessage[] = [];
/** Called once the messages are sent. Until then their threads count them as unread, which provides backpressure. */
const sentCallbacks: (() => void)[] = [];
let rssBytes = 0;
let isSendScheduled = false;
let sending = Promise.resolve();

const pool = new ModulePool({ clock, threads: Number(threads) }, (message, acknowledge) => {
  unsent.push(toSerializable(message));
  if (acknowledge !== undefined) sentCallbacks.push(acknowledge);
  sendSoon();
});
process.title = "kron host";
// systemd may send SIGTERM to every process in a service while runs are still draining. Wait for the parent to close
// the channel instead.
process.on("SIGTERM", () => undefined);
process.on("message", (request: PoolRequest) => pool.send(request));
process.on("disconnect", () => void shutDown());
reportMemory();

/** Some values that can be cloned between threads can't be sent over the IPC channel. */
function toSerializable(message: PoolMessage): PoolMessage {
  if (message.kind !== "line") return message;
  return {
    ...message,
    text: plainText(message.text),
    fields: message.fields && (plainFields(message.fields) as object),
  };
}

function reportMemory(): void {
  rssBytes = readRssBytes();
  sendSoon();
  clock.wakeAfter(reportIntervalMs, reportMemory, false);
}

/** Batches this event loop iteration's messages, and sends them once the previous report has been written. */
function sendSoon(): void {
  if (isSendScheduled) return;

  isSendScheduled = true;
  sending = sending.then(yieldToEventLoop).then(async () => {
    isSendScheduled = false;
    const kronReport: HostReport = { messages: unsent.splice(0), rssBytes };
    const callbacks = sentCallbacks.splice(0);

    // An error only means that the channel has closed.
    await new Promise((resolve) => process.send?.({ kronReport }, resolve));
    for (const acknowledge of callbacks) acknowledge();
  });
}

async function shutDown(): Promise<void> {
  pool.abortAll(new KronError("KRON_STOPPED", "The Kron process that started this attempt has exited"));
  await pollUntil(clock, () => pool.isIdle, graceMs);

  clock.wakeAfter(closeTimeoutMs, () => process.kill(process.pid, "SIGKILL"));
  await pool.close();
  process.exit(0);
}
