/**
 * The entry of a host: it passes messages between Node's IPC channel and a `ModulePool`. Its argument is the number of threads. When the
 * channel closes, it asks its attempts to stop, then ends them by force.
 */

import { KronError } from "../../primitives/errors.ts";
import { nextTurn, systemClock } from "../../system/system.ts";
import { until } from "../../system/waiting.ts";
import { plainFields, plainText } from "../callback-context.ts";
import type { HostReport } from "./module-hosts.ts";
import { ModulePool } from "./module-pool.ts";
import type { PoolMessage, PoolRequest } from "./module-protocol.ts";

/** The grace of attempts after the runtime has ended. */
const graceMs = 1_000;
/** Time to close the threads; then the process is killed. */
const closeMsMax = 1_000;
const reportEveryMs = 1_000;

const clock = systemClock();
const unsent: PoolMessage[] = [];
/** Called when the messages are sent. Until then their threads count them as unread, which limits their number. */
const whenSent: (() => void)[] = [];
let rssBytes = 0;
let isSendDue = false;
let sending = Promise.resolve();

const pool = new ModulePool({ clock, threads: Number(process.argv[2]) }, (message, read) => {
  unsent.push(plain(message));
  if (read !== undefined) whenSent.push(read);
  sendSoon();
});
process.title = "kron host";
// systemd may send SIGTERM to all processes of a service, while runs still have time to finish. The runtime closes the channel instead.
process.on("SIGTERM", () => undefined);
process.on("message", (request: PoolRequest) => pool.send(request));
process.on("disconnect", () => void end());
reportMemory();

/** Not all that threads can copy goes over the channel. */
function plain(message: PoolMessage): PoolMessage {
  if (message.kind !== "line") return message;
  return {
    ...message,
    text: plainText(message.text),
    fields: message.fields && (plainFields(message.fields) as object),
  };
}

function reportMemory(): void {
  rssBytes = process.memoryUsage.rss();
  sendSoon();
  clock.wakeAfter(reportEveryMs, reportMemory, false);
}

/** Sends the messages of this turn together, after the report before them was written. */
function sendSoon(): void {
  if (isSendDue) return;
  isSendDue = true;
  sending = sending.then(nextTurn).then(async () => {
    isSendDue = false;
    const kronReport: HostReport = { messages: unsent.splice(0), rssBytes };
    const reads = whenSent.splice(0);
    // An error is ignored: it means that the channel has closed.
    await new Promise((resolve) => process.send?.({ kronReport }, resolve));
    for (const read of reads) read();
  });
}

async function end(): Promise<void> {
  pool.abortAll(new KronError("KRON_STOPPED", "The runtime that requested the attempt has ended"));
  await until(clock, () => pool.isIdle, graceMs);
  clock.wakeAfter(closeMsMax, () => process.kill(process.pid, "SIGKILL"));
  await pool.close();
  process.exit(0);
}
