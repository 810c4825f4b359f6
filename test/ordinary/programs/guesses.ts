/**
 * Programs on either side of something that Kron has to guess. "Guesses" in ARCHITECTURE.md pairs them with those in the
 * other files.
 */

import type { RunContext } from "../../../src/index.ts";
import { program } from "../program.ts";

const reminders = program({
  name: "reminders that are scheduled at boot",
  db: { ada: "2027-03-01T02:30:00Z", bob: "2027-03-01T03:15:00Z", eve: "2027-03-01T09:00:00Z" },
  async app({ kron, db, call, now }) {
    const send = ({ payload, idempotencyKey }: RunContext<string>) => call(`remind ${payload}`, idempotencyKey);
    const remind = kron.task("remind", send);
    for (const [payload, at] of Object.entries(db)) {
      if (new Date(at) > now()) await remind.schedule(`remind:${payload}`, { at, payload });
    }

    const digest = ({ idempotencyKey }: RunContext) => call("send the digest", idempotencyKey);
    await kron.schedule("digest", { cron: "0 9 * * MON" }, digest);
    await kron.start();
  },
  effects: ["remind ada", "remind bob", "remind eve", "send the digest"],
  during: "remind ada",
  rename: [['"digest"', '"weekly-digest"']],
  deletion: { line: '"digest"', effects: ["send the digest"] },
});

const earlyRequest = program({
  name: "a user's reminder that beat start()",
  async seed({ kron }) {
    await kron.schedule("remind:ada", { task: "remind", at: "2027-03-01T05:00:00Z", payload: "ada" });
    await kron.start();
  },
  async app({ kron, call }) {
    kron.task("remind", ({ payload, idempotencyKey }: RunContext<string>) => call(`remind ${payload}`, idempotencyKey));
    const greet = ({ idempotencyKey }: RunContext) => call("say good morning", idempotencyKey);
    await kron.schedule("greet", { cron: "30 2 * * MON" }, greet);
    await kron.schedule("tidy", { cron: "0 9 * * SUN" }, () => undefined);
    await kron.start();
  },
  mustAlert: true,
  effects: ["say good morning", "remind ada"],
  during: "say good morning",
  rename: [['"tidy"', '"weekly-tidy"']],
  deletion: { line: '"tidy"', effects: [] },
});

const registeredTwice = program({
  name: "two modules that register the same timer, which starts now",
  async app({ kron, call, now }) {
    const poll = ({ scheduledAt, idempotencyKey }: RunContext) =>
      call(`poll at ${scheduledAt.toISOString().slice(8, 13)}`, idempotencyKey);
    const registerTimers = (starts: Date) => kron.schedule("poll", { every: "20h", starts }, poll);

    await registerTimers(new Date(now().getTime() + 60_000));
    await registerTimers(new Date(now().getTime() + 60_005));
    await kron.start();
  },
  effects: ["poll at 01T02", "poll at 01T22"],
  during: "poll at 01T02",
  rename: [["registerTimers", "declareTimers"]],
  deletion: { line: "60_005", effects: [] },
});

const movedStart = program({
  name: "a timer whose start is moved by hand",
  async app({ kron, call }) {
    const run = ({ timerId, scheduledAt, idempotencyKey }: RunContext) =>
      call(`${timerId} at ${scheduledAt.toISOString().slice(8, 13)}`, idempotencyKey);
    await kron.schedule("warm up", { cron: "30 2 * * MON" }, run);
    await kron.schedule("sale", { every: "7d", starts: "2027-03-01T12:00:00Z" }, run);
    await kron.start();
  },
  effects: ["warm up at 01T02", "sale at 01T12"],
  during: "warm up at 01T02",
  rename: [["T12:00", "T18:00"]],
  renamedEffects: [["sale at 01T12", "sale at 01T18"]],
  deletion: { line: '"sale"', effects: ["sale at 01T12"] },
});

const sharedId = program({
  name: "two wrapped timers that were given one ID",
  async app({ kron, call }) {
    function monitored(chore: string) {
      return ({ idempotencyKey }: RunContext) => call(chore, idempotencyKey);
    }
    await kron.schedule("backup", { cron: "30 2 * * MON" }, monitored("back up"));
    await kron.schedule("cleanup", { cron: "0 9 * * MON" }, monitored("delete sessions"));
    await kron.schedule("cleanup", { cron: "0 9 * * MON" }, monitored("delete uploads"));
    await kron.start();
  },
  correction: [
    [
      '"cleanup", { cron: "0 9 * * MON" }, monitored("delete uploads")',
      '"uploads", { cron: "0 9 * * MON" }, monitored("delete uploads")',
    ],
  ],
  effects: ["back up", "delete sessions", "delete uploads"],
  during: "back up",
  rename: [["function monitored", "const monitored = traced; function traced"]],
  deletion: { line: "delete sessions", effects: ["delete sessions"] },
});

const pastTimes = program({
  name: "announcements from last night and last year",
  async app({ kron, call }) {
    const announce = ({ timerId, idempotencyKey }: RunContext) => call(`announce ${timerId}`, idempotencyKey);
    await kron.schedule("the beta", { at: "2026-03-01T00:00:00Z" }, announce);
    await kron.schedule("the release", { at: "2027-02-28T22:00:00Z" }, announce);
    await kron.schedule("the meetup", { cron: "30 2 * * MON" }, announce);
    await kron.start();
  },
  mustAlert: true,
  effects: ["announce the release", "announce the meetup"],
  during: "announce the meetup",
  rename: [
    ["const announce =", "const post ="],
    [", announce)", ", post)"],
  ],
  deletion: { line: '"the release"', effects: [] },
});

export const guessPrograms = [pastTimes, reminders, earlyRequest, registeredTwice, movedStart, sharedId];
