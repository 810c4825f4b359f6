/**
 * A backlog in payload files whose jobs run in a random order. Every new leader and standby then has to fetch scattered
 * payloads from the database, both to replay the results and to start the next jobs.
 */

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../scripts/harness/deadline.ts";
import { Kron, type KronOptions } from "../../src/index.ts";
import { codeOf } from "../../src/primitives/errors.ts";
import { faultCodes } from "../support/payload-load.ts";
import type { Seeded } from "../support/seeded.ts";

/** Keeps the backlog out of other checkers' lists. */
const tenant = "reminders";
const task = "remind";
const ids = Array.from({ length: 3_000 }, (_, index) => `reminder-${index}`);
const pauseMs = 300;

const payloadOf = (id: string): string => "".padEnd(2_000, `${id} `);

/** Leaves 6 MB of jobs that aren't due for a year. Call before any other process starts. */
export async function seedReminders(options: KronOptions): Promise<void> {
  await using kron = new Kron({ ...options, logger: false });
  await kron.start();
  for (let first = 0; first < ids.length; first += 500) {
    const jobs = ids.slice(first, first + 500).map((id) => ({ task, id, payload: payloadOf(id), after: "365d" }));
    await kron.tenant(tenant).enqueueMany(jobs);
  }
  await kron.checkpoint();
}

/** A job dies unless it gets its own payload. */
export function defineReminders(kron: Kron): void {
  kron.task(task, { retry: { maxAttempts: 1, maxInterruptions: 1_000 } }, ({ jobId, payload }) => {
    assert.ok(payload === payloadOf(jobId), `${jobId} has the wrong payload`);
  });
}

/** Makes random jobs due, for as long as Kron is running. */
export async function runReminders(kron: Kron, random: Seeded): Promise<void> {
  while (kron.state === "running") {
    try {
      await kron.tenant(tenant).jobs.promote(random.pick(ids));
    } catch (error) {
      // It may have run already.
      if (![...faultCodes, "KRON_JOB_STATE", "KRON_JOB_NOT_FOUND"].includes(codeOf(error))) throw error;
    }
    await sleep(pauseMs);
  }
}

/** Asserts that some jobs have run, and that none has died. */
export async function checkReminders(kron: Kron): Promise<void> {
  const { jobs } = kron.tenant(tenant);
  await until(async () => (await jobs.count("waiting running retrying")) === 0, "the due reminders have run");

  const { items } = await jobs.list({ state: "dead" });
  assert.deepEqual(
    items.map(({ id, failures }) => ({ id, failures })),
    [],
  );
  assert.ok((await jobs.count("completed")) > 0, "No reminder has run");
}
