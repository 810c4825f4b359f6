/** Programs that schedule timers. */

import type { RunContext } from "../../../src/index.ts";
import { program } from "../program.ts";

const housekeeping = program({
  name: "nightly callbacks",
  async app({ kron, call }) {
    function daily(chore: string) {
      return ({ scheduledAt, idempotencyKey }: RunContext) =>
        call(`${chore} on March ${scheduledAt.getUTCDate()}`, idempotencyKey);
    }
    await kron.schedule("backup", { cron: "30 2 * * *" }, daily("back up"));
    await kron.schedule("cleanup", { cron: "0 4 * * *", timezone: "Europe/Rome" }, daily("clean up"));
    await kron.start();
  },
  effects: ["back up on March 1", "back up on March 2", "clean up on March 1", "clean up on March 2"],
  during: "clean up on March 1",
  rename: [['"cleanup"', '"nightly-cleanup"']],
  deletion: { line: '"cleanup"', effects: ["clean up on March 2"] },
});

const launch = program({
  name: "a launch announcement",
  async app({ kron, call }) {
    const announce = kron.task("announce", ({ payload, idempotencyKey }: RunContext<string>) =>
      call(payload, idempotencyKey),
    );
    await announce.schedule("teaser", { at: "2027-03-01T02:30:00Z", payload: "coming soon" });
    await announce.schedule("launch", { at: "2027-03-01T05:00:00Z", payload: "out now" });
    await kron.start();
  },
  effects: ["coming soon", "out now"],
  during: "coming soon",
  rename: [['"launch"', '"spring-launch"']],
  deletion: { line: '"launch"', effects: ["out now"] },
  droppedBy: ["a rename", "a deletion"],
});

const reports = program({
  name: "a report for each customer",
  async app({ kron, call }) {
    const send = ({ payload, scheduledAt, idempotencyKey }: RunContext<string>) =>
      call(`report to ${payload} on March ${scheduledAt.getUTCDate()}`, idempotencyKey);
    const report = kron.task("report", send);
    await kron.start();

    return {
      async saveSettings(customer: string, timezone: string) {
        await report.schedule(`report:${customer}`, { cron: "0 3 * * *", timezone, payload: customer });
      },
      leave: (customer: string) => kron.timers.remove(`report:${customer}`),
    };
  },
  requests: {
    "1m": ({ saveSettings }) => Promise.all([saveSettings("ada", "UTC"), saveSettings("bob", "Europe/London")]),
    "7h": ({ saveSettings, leave }) => Promise.all([saveSettings("ada", "Europe/Rome"), leave("bob")]),
    "8h": ({ saveSettings }) => saveSettings("eve", "UTC"),
  },
  effects: [
    "report to ada on March 1",
    "report to bob on March 1",
    "report to ada on March 2",
    "report to eve on March 2",
  ],
  during: "report to ada on March 1",
  rename: [
    ['kron.task("report", send);', 'kron.task("daily-report", send); kron.task("report", send);'],
    ["report.schedule(", "kron.schedule("],
    ["{ cron:", '{ task: "daily-report", cron:'],
  ],
  deletion: { line: "report.schedule", effects: ["report to eve on March 2"] },
});

const seeded = program({
  name: "a seed script",
  async seed({ kron }) {
    const bill = { task: "bill", cron: "0 3 * * *", severity: "critical", expect: { within: "30m" } } as const;
    await kron.schedule("bill:ada", bill);
    await kron.start();
  },
  async app({ kron, call }) {
    kron.task("bill", ({ scheduledAt, idempotencyKey }) =>
      call(`bill March ${scheduledAt.getUTCDate()}`, idempotencyKey),
    );
    const invite = ({ idempotencyKey }: RunContext) => call("invite the team", idempotencyKey);
    const digest = ({ idempotencyKey }: RunContext) => call("send the digest", idempotencyKey);
    await kron.schedule("invite", { after: "10m" }, invite);
    await kron.schedule("digest", { cron: "0 9 * * MON" }, digest);
    await kron.start();
  },
  mustAlert: true,
  correction: [['await kron.schedule("bill:ada"', 'await kron.start(); await kron.schedule("bill:ada"']],
  effects: ["invite the team", "send the digest", "bill March 1", "bill March 2"],
  during: "invite the team",
  rename: [['"digest"', '"weekly-digest"']],
  deletion: { line: '"digest"', effects: ["send the digest"] },
});

const monitors = program({
  name: "a customer's scheduled request",
  hasHttpTimers: true,
  async app({ kron, webhookUrl }) {
    await kron.schedule("stats", { every: "6h" }, () => undefined);
    await kron.start();

    const http = { method: "POST", url: webhookUrl, headers: { authorization: "Bearer live" } } as const;
    return (customer: string) => kron.schedule(`ping:${customer}`, { cron: "0 3 * * *", http });
  },
  requests: { "1m": (subscribe) => subscribe("acme") },
  effects: ["webhook on March 1", "webhook on March 2"],
  during: "webhook on March 1",
  rename: [['"stats"', '"usage"']],
  deletion: { line: '"stats"', effects: [] },
});

export const timerPrograms = [housekeeping, launch, reports, seeded, monitors];
