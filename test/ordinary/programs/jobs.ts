/** Programs that enqueue jobs. */

import type { DeadJob, RunContext } from "../../../src/index.ts";
import { program } from "../program.ts";

const signup = program({
  name: "a welcome email",
  async app({ kron, call }) {
    const send = ({ payload, idempotencyKey }: RunContext<string>) => call(payload, idempotencyKey);
    const email = kron.task("email", send);
    await kron.start();

    return async (user: string) => {
      await email.enqueue(`welcome ${user}`, { id: `welcome:${user}` });
      await email.enqueue(`tips for ${user}`, { id: `tips:${user}`, after: "1h" });
    };
  },
  requests: {
    "1m": (signUp) => Promise.all([signUp("ada"), signUp("ada")]),
    "3m": (signUp) => signUp("bob"),
  },
  effects: ["welcome ada", "tips for ada", "welcome bob", "tips for bob"],
  during: "welcome ada",
  rename: [['kron.task("email", send);', 'kron.task("mail", send); kron.task("email", send);']],
  deletion: { line: "tips for", effects: ["tips for bob"] },
});

const bookings = program({
  name: "booking reminders that move",
  async app({ kron, call }) {
    const send = ({ payload, idempotencyKey }: RunContext<string>) => call(payload, idempotencyKey);
    const sms = kron.task("sms", { concurrency: 1, rate: "10/1m" }, send);
    await kron.start();

    return {
      async book(guest: string) {
        await sms.enqueue(`confirm ${guest}`);
        await sms.enqueue(`remind ${guest}`, { id: `reminder:${guest}`, after: "3h" });
      },
      postpone: (guest: string) => kron.jobs.update(`reminder:${guest}`, { after: "20h" }),
      cancel: (guest: string) => kron.jobs.cancel(`reminder:${guest}`),
    };
  },
  requests: {
    "1m": ({ book }) => Promise.all([book("ada"), book("bob")]),
    "10m": ({ postpone, cancel }) => Promise.all([postpone("ada"), cancel("bob")]),
    "20m": ({ book }) => book("eve"),
  },
  effects: ["confirm ada", "confirm bob", "confirm eve", "remind ada", "remind eve"],
  during: "confirm ada",
  rename: [
    ["const sms =", 'kron.task("sms", send); const sms ='],
    ['"sms", {', '"text", {'],
  ],
  deletion: { line: "`confirm ", effects: ["confirm eve"] },
});

const webhooks = program({
  name: "webhooks with retries and a dead letter task",
  async app({ kron, call }) {
    const post = ({ payload, idempotencyKey }: RunContext<string>) => call(`post to ${payload}`, idempotencyKey);
    const warn = ({ payload, idempotencyKey }: RunContext<DeadJob>) => call(`warn ${payload.payload}`, idempotencyKey);
    const retry = { maxAttempts: 8, base: "1m" };
    const webhook = kron.task("webhook", { retry, timeout: "10s", onDead: "webhook-failed" }, post);
    kron.task("webhook-failed", warn);
    await kron.start();

    return async (subscribers: string[]) => {
      await webhook.enqueueMany(subscribers.map((payload) => ({ payload })));
    };
  },
  requests: {
    "1m": (publish) => publish(["acme", "globex", "initech"]),
    "10m": (publish) => publish(["hooli"]),
  },
  flaky: ["post to acme"],
  broken: ["post to globex"],
  effects: ["post to acme", "post to globex", "post to initech", "post to hooli", "warn globex"],
  during: "post to acme",
  rename: [['"webhook-failed"', '"warn-subscriber"']],
  deletion: { line: "webhook.enqueueMany", effects: ["post to hooli"] },
});

const readers = Array.from({ length: 24 }, (_, n) => `mail reader ${n}`);

const newsletter = program({
  name: "a newsletter whose provider drops half of its responses",
  async app({ kron, call }) {
    const send = ({ payload, idempotencyKey }: RunContext<string>) => call(payload, idempotencyKey);
    const issue = kron.task("newsletter", { concurrency: 12 }, send);
    await kron.start();

    return async (mails: string[]) => {
      await issue.enqueueMany(mails.map((payload) => ({ payload })));
    };
  },
  requests: { "1m": (publish) => publish(readers), "10m": (publish) => publish(["mail the latecomer"]) },
  flaky: readers.slice(12),
  effects: [...readers, "mail the latecomer"],
  during: "mail reader 0",
  rename: [
    ["const issue =", 'kron.task("newsletter", send); const issue ='],
    ['"newsletter", {', '"digest", {'],
  ],
  deletion: { line: "issue.enqueueMany", effects: ["mail the latecomer"] },
});

const sealing = program({
  name: "a sweep that enqueues what a request forgot",
  db: { unsealed: new Set(["lease", "will"]) },
  async app({ kron, db, call }) {
    const seal = kron.task("seal", async ({ payload: document, idempotencyKey }: RunContext<string>) => {
      if (!db.unsealed.has(document)) return;
      await call(`seal ${document}`, idempotencyKey);
      db.unsealed.delete(document);
    });
    const sweep = () => seal.enqueueMany([...db.unsealed].map((payload) => ({ payload, id: `seal:${payload}` })));

    await kron.schedule("seal-sweep", { cron: "15 */3 * * *" }, async () => void (await sweep()));
    await kron.start();
    return (document: string) => seal.enqueue(document, { id: `seal:${document}` });
  },
  requests: { "1m": (sign) => sign("lease") },
  effects: ["seal lease", "seal will"],
  during: "seal lease",
  rename: [['"seal-sweep"', '"seal-leftovers"']],
  deletion: { line: '"seal-sweep"', effects: ["seal will"] },
});

const lazyModule = program({
  name: "a jobs module that the first request imports",
  async app({ kron, call, session }) {
    async function importJobs() {
      const record = ({ payload, idempotencyKey }: RunContext<string>) =>
        call(`${payload} as ${session.getStore() ?? "nobody"}`, idempotencyKey);
      const audit = kron.task("audit", record);
      await kron.start();
      return audit;
    }

    const audit = await session.run("the first visitor", importJobs);
    return async (report: string) => {
      await audit.enqueue(`export ${report}`);
    };
  },
  requests: { "1m": (download) => download("sales"), "10m": (download) => download("costs") },
  effects: ["export sales as nobody", "export costs as nobody"],
  during: "export sales as nobody",
  rename: [['kron.task("audit", record);', 'kron.task("audit-log", record); kron.task("audit", record);']],
  deletion: { line: "audit.enqueue", effects: ["export costs as nobody"] },
});

const chat = program({
  name: "a chat",
  db: { unanswered: [] as string[] },
  async app({ kron, db, call }) {
    async function answerAll({ step }: RunContext) {
      for (const text of [...db.unanswered]) {
        // Any of a conversation's jobs may be the one that answers, so the key is the message's.
        await step(`answer-${text}`, () => call(`answer ${text}`, `message:${text}`));
        db.unanswered = db.unanswered.filter((other) => other !== text);
      }
    }
    const reply = kron.task("reply", answerAll);
    await kron.start();

    return async (text: string) => {
      db.unanswered.push(text);
      await reply.enqueue(undefined, { id: "conversation:1", unique: "waiting" });
    };
  },
  requests: {
    "60s": (say) => Promise.all([say("hello"), say("a table for two")]),
    "61s": (say) => say("make that three"),
    "5h": (say) => say("thanks"),
  },
  effects: ["answer hello", "answer a table for two", "answer make that three", "answer thanks"],
  during: "answer hello",
  rename: [["answerAll", "answerMessages"]],
  deletion: { line: "db.unanswered.push", effects: ["answer make that three", "answer thanks"] },
});

export const jobPrograms = [signup, bookings, webhooks, newsletter, sealing, lazyModule, chat];
