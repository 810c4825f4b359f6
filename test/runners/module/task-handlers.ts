/** Handlers for the tests of tasks that have a module. */

import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { isMainThread } from "node:worker_threads";
import { SnoozeError } from "../../../src/core/model/items/retry.ts";
import type { RunContext } from "../../../src/handler/run-context.ts";

export const module = new URL(import.meta.url);

export function report({ payload, task, queue, tenant, attempt, snoozeCount, log, progress }: RunContext): object {
  if (snoozeCount === 0) throw new SnoozeError(1);
  log.info("logged");
  console.log("printed");
  progress(0.5);
  return { payload, task, queue, tenant, attempt, isMainThread };
}

export const echo = ({ payload }: RunContext): unknown => payload;

export const collect = ({ dependencies }: RunContext): Promise<unknown> => dependencies();

export const unstorable = (): string => "x".repeat(2 ** 20);

/** Creates the file named by the payload, if any, and never yields. */
export function spin({ payload }: RunContext<string | undefined>): never {
  if (payload) writeFileSync(payload, "");
  for (;;);
}

/** Returns its payload, unless that tells it to crash or hang. */
export function misbehave({ payload, log }: RunContext<number | "exit" | "kill" | "spin">): unknown {
  log.info(String(payload));
  if (payload === "exit") process.exit(1);
  if (payload === "kill") process.kill(process.pid, "SIGKILL");
  while (typeof payload === "string");
  return payload;
}

export const tokenOf = ({ fencingToken }: RunContext): number => fencingToken;

/** The first attempt creates the file named by the payload, and returns once it's aborted. */
export async function returnEarly({ payload, attempt, signal }: RunContext<string>): Promise<string> {
  if (attempt > 1) return "whole";

  writeFileSync(payload, "");
  await once(signal, "abort");
  return "partial";
}

export function exitOnce({ attempt }: RunContext): number {
  return attempt === 1 ? process.exit(1) : attempt;
}

/** Crashes as the payload says, or else creates that file and runs until it's deleted. */
export async function crashOrHold({ payload }: RunContext<string>): Promise<void> {
  const leak: unknown[] = [];
  // Node.js can't always interrupt a loop that only allocates arrays. See docs/reference/targets.md.
  while (payload === "leak") leak.push(JSON.parse(`[${'{"id":1,"tags":["a"]},'.repeat(200)}null]`));
  if (payload === "kill") return void process.kill(process.pid, "SIGKILL");

  writeFileSync(payload, "");
  while (existsSync(payload)) await sleep(10);
}

/** Fails after one save, then saves until it's stopped, and finally returns the cursor that it resumed from. */
export async function resumable({ attempt, cursor, saveCursor }: RunContext): Promise<unknown> {
  if (attempt === 3) return cursor;
  if (attempt === 1) {
    await saveCursor({ since: new Date(5), id: 7n });
    throw new Error("Failed after one page");
  }

  for (;;) await saveCursor([cursor]);
}

/** Keeps saving until the file in its payload exists. */
export async function saveUntil({ payload, saveCursor }: RunContext<string>): Promise<void> {
  for (let page = 1; !existsSync(payload); page++) await saveCursor(page);
}

/** Enqueues through an instance that's never started, as an app's shared `jobs.js` would. */
export async function enqueueNext({ payload }: RunContext<string>): Promise<unknown> {
  const { Kron } = await import("../../../src/index.ts");
  return (await new Kron({ logger: false }).enqueue(payload, new Date(5), { id: payload })).isDuplicate;
}

export async function awaitNext(): Promise<unknown> {
  const { Kron } = await import("../../../src/index.ts");
  const job = await new Kron({ logger: false }).enqueue("next");
  return job.result().catch(({ hint }) => hint);
}

export function failWithStatus(): never {
  throw Object.assign(new Error("Duplicate key"), { code: 11_000, status: 409 });
}
