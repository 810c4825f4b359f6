/**
 * An app with a backlog of webhooks. Its argument is its `KronOptions` as JSON, and it answers each `Command` over IPC.
 */

import { createHash } from "node:crypto";
import { openSync, writeSync } from "node:fs";
import { crc32 } from "node:zlib";
import { Kron } from "../support/shipped.ts";

export type Command =
  /** Enqueues this much JSON, and answers with the number of jobs. */
  | { readonly kind: "enqueue"; readonly bytes: number }
  /** Starts running jobs. Each one whose payload is intact sets its byte in `ledger`. */
  | { readonly kind: "work"; readonly ledger: string; readonly crashAfter?: number }
  | { readonly kind: "countPending" | "isLeader" | "checkpoint" | "shutdown" };

const batchSize = 100;
const kron = new Kron(JSON.parse(process.argv[2] ?? "{}"));
const started = kron.start();
process.on("message", (command: Command) => void answer(command));

async function answer(command: Command): Promise<void> {
  await started;
  process.send?.((await execute(command)) ?? 0);
}

async function execute(command: Command): Promise<unknown> {
  switch (command.kind) {
    case "enqueue":
      return enqueue(command.bytes);
    case "work":
      return work(command.ledger, command.crashAfter);
    case "countPending": {
      const [counts] = await kron.queues();
      return counts === undefined ? 0 : counts.waiting + counts.scheduled + counts.running + counts.retrying;
    }
    case "isLeader":
      return Number(/^kron_leader 1$/m.test(await kron.metrics({ maxTimers: 0 })));
    default:
      return kron[command.kind]();
  }
}

async function enqueue(totalBytes: number): Promise<number> {
  let count = 0;
  for (let bytes = 0; bytes < totalBytes; count += batchSize) {
    const webhooks = Array.from({ length: batchSize }, (_, at) => createWebhook(count + at));
    await Promise.all(webhooks.map((webhook) => kron.enqueue("webhook", webhook)));
    bytes += webhooks.reduce((sum, { jsonBytes }) => sum + jsonBytes, 0);
  }
  return count;
}

function work(ledger: string, crashAfter: number | undefined): void {
  const file = openSync(ledger, "r+");
  let count = 0;

  kron.task("webhook", ({ payload }) => {
    const { number, items, checksum } = payload as ReturnType<typeof createWebhook>;
    if (++count === crashAfter) process.kill(process.pid, "SIGKILL");
    if (crc32(JSON.stringify(items)) === checksum) writeSync(file, Uint8Array.of(1), 0, 1, number);
  });
}

/** Returns an order of 8 to 12 KB. Its random IDs keep it from compressing unrealistically well. */
function createWebhook(number: number) {
  const length = 32 + (number % 17);
  const ids = createHash("shake128", { outputLength: 48 * length })
    .update(String(number))
    .digest("base64url");
  const items = Array.from({ length }, (_, at) => ({
    id: `li_${ids.slice(64 * at, 64 * at + 24)}`,
    description: `Replacement filter cartridge, size ${at}, for order ${number}`,
    url: `https://shop.example/products/${ids.slice(64 * at + 24, 64 * at + 64)}`,
    price: { amount: 199 + at * number, currency: "eur" },
    isTaxable: at % 2 === 0,
  }));

  const json = JSON.stringify(items);
  return { number, items, checksum: crc32(json), jsonBytes: json.length };
}
