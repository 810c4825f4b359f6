/**
 * The thread of `app-speaker.ts`. While the event loop of the process does not turn, it connects to each runtime and renews the lease there.
 * A frozen process freezes this thread too. It loads the code for connections only then, as most processes never compute for so long.
 */

import { parentPort, workerData } from "node:worker_threads";
import type { IpcClient } from "../ipc/client.ts";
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
  if (route.kind === "store") {
    const { dialSecure } = await import("../ipc/secure-socket.ts");
    return IpcClient.over((await dialSecure(route.owner, route.secret, clock, deadlineMs)).socket, options);
  }
  const { ServerCalls } = await import("../client/server-calls.ts");
  return IpcClient.over(await new ServerCalls({ ...route, token: () => route.token }, clock).attach(), options);
}
