// A web app that sends its email in the background.
//
//   node examples/express/app.js
//   curl --json '{"email":"ada@example.org"}' localhost:3000/signups
//
// Follow the Location header to check on the job, or watch it at http://localhost:3000/kron.

import express from "express";
import { kron, NonRetriableError } from "kron-scheduler";
import { dashboard } from "kron-scheduler/ui";

// Stay within the email provider's limits.
kron.queue("mail", { concurrency: 5, rate: "100/1m", retry: { maxAttempts: 5 } });

const sendEmail = kron.task("send-email", { queue: "mail" }, ({ payload }) => {
  if (!String(payload.to).includes("@")) throw new NonRetriableError(`Invalid address: ${payload.to}`);
  console.log(`Sending "${payload.subject}" to ${payload.to}`);
});

await kron.schedule("weekly-digest", { cron: "0 9 * * MON" }, async ({ idempotencyKey }) => {
  for (const to of ["ada@example.org", "grace@example.org"]) {
    // The ID prevents duplicates if this run is retried, and the priority lets welcome emails go first.
    await sendEmail.enqueue({ to, subject: "Your week" }, { id: `${idempotencyKey}:${to}`, priority: 10 });
  }
});

await kron.start({ signals: true });

const app = express();

app.post("/signups", express.json(), async (request, response) => {
  // Once this resolves, the job is on disk, so it survives a crash.
  const job = await sendEmail.enqueue({ to: request.body?.email ?? null, subject: "Welcome!" });
  response.location(`/emails/${job.id}`).sendStatus(202);
});

app.get("/emails/:id", async (request, response) => {
  const job = await sendEmail.jobs.get(request.params.id);
  if (job) response.json({ state: job.state });
  else response.sendStatus(404);
});

// This lets everyone in. Add your own auth check here before you listen on a public address.
app.use("/kron", dashboard(kron, { authorize: () => "operator" }));

const port = Number(process.env.PORT ?? 3000);
app.listen(port, "127.0.0.1", (error) => {
  if (error) throw error;
  console.log(`Listening on http://localhost:${port}`);
});
