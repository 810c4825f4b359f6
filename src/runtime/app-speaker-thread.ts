/**
 * The thread of `app-speaker.ts`. While the event loop of the process does not turn, it connects to each runtime and renews the lease there.
 * A frozen process freezes this thread too. It loads the code for connections only then, as most processes never compute for so long.
 */

import { createRequire } from "node:module";
import { parentPort, workerData } from "node:worker_threads";
import type { IpcClient } from "../ipc/client.ts";
import type { OwnerRoute } from "../postgres/store-node.ts";
import { systemClock } from "../system/system.ts";
import { pause } from "../system/waiting.ts";
import type { Listener, Route } from "./app-speaker.ts";

const lookMs = 1_000;
/** The event loop counts a turn each second. After this many looks with the same count, it is blocked. */
const blockedLooksMin = 2;
const deadlineMs = 3_000;

const turns = workerData as Int32Array;
const clock = systemClock();
/** The ids of the applications for which it speaks now. */
const speaking = new Set<string>();
let listeners: readonly Listener[] = [];
let lastCount = 0;
let sameLooks = 0;

parentPort?.on("message", (next: readonly Listener[]) => {
  listeners = next;
});
look();

function look(): void {
  const count = Atomics.load(turns, 0);
  sameLooks = count === lastCount ? sameLooks + 1 : 0;
  lastCount = count;
  if (sameLooks >= blockedLooksMin) for (const listener of listeners) void speak(listener);
  clock.wakeAfter(lookMs, look);
}

async function speak({ id, route }: Listener): Promise<void> {
  if (speaking.has(id)) return;
  speaking.add(id);
  let client: IpcClient | undefined;
  try {
    client = await connect(route);
    while (sameLooks >= blockedLooksMin) {
      await client.call("app.alive", { id }, { deadlineMs });
      await pause(clock, lookMs);
    }
  } catch {
    // The next look tries again. The process itself reports a runtime that cannot be reached.
  }
  await client?.close();
  speaking.delete(id);
}

async function connect(route: Route): Promise<IpcClient> {
  const { IpcClient } = await import("../ipc/client.ts");
  const options = { clock, deadlineMs };
  if (route.kind === "directory") return IpcClient.connect(route.dataDir, options);
  const { dialSecure } = await import("../ipc/secure-socket.ts");
  return IpcClient.over((await dialSecure(await findOwner(route), route.secret, clock, deadlineMs)).socket, options);
}

/** The owner may have changed while this process computes. The known one counts if the database is away. */
async function findOwner({ owner, lookup }: OwnerRoute): Promise<OwnerRoute["owner"]> {
  if (lookup === undefined) return owner;
  const { Client } = createRequire(lookup.driver)(lookup.driver);
  const secret = lookup.password && { password: Buffer.from(lookup.password).toString().split("\0")[0] };
  const client = new Client({
    ...lookup.options,
    ...secret,
    connectionTimeoutMillis: 2 * lookMs,
    query_timeout: lookMs,
  });
  const ignore = (): void => undefined;
  try {
    await client.on("error", ignore).connect();
    const { host, port } = JSON.parse((await client.query(lookup.text)).rows[0].address);
    return { ...owner, host, port };
  } catch {
    return owner;
  } finally {
    client.end().catch(ignore);
  }
}
