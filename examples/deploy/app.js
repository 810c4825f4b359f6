// One app, deployed three ways. See docs/operations/containers.md.
//
//   node app.js           A single container, with its data in KRON_HOME
//   node app.js web       Enqueues jobs in PostgreSQL, at DATABASE_URL
//   node app.js worker    Runs them
//   node app.js cluster   One of the nodes in PEERS, with no database

import { hostname } from "node:os";
import express from "express";
import { kron } from "kron-scheduler";

const { HOST = "0.0.0.0", PORT = "3000", DATABASE_URL, PEERS = "", CLUSTER_SECRET } = process.env;

function optionsFor(mode = "single") {
  if (mode === "single") return {};
  if (mode === "web") return { store: DATABASE_URL, role: "producer" };
  if (mode === "worker") return { store: DATABASE_URL };
  if (mode !== "cluster") throw new Error(`Expected single, web, worker, or cluster, got ${mode}`);

  // Each node finds itself in the list by its hostname.
  const peers = Object.fromEntries(PEERS.split(",").map((peer) => peer.trim().split("=")));
  return { cluster: { peers, secret: CLUSTER_SECRET, listen: `${HOST}:7380` } };
}

const options = optionsFor(process.argv[2]);
kron.configure(options);

const sendReceipt = kron.task("send-receipt", ({ payload }) => {
  console.log(`Sent the receipt for order ${payload.order} from ${hostname()}`);
});
if (options.role !== "producer") {
  await kron.schedule("daily-report", { cron: "0 6 * * *" }, () => console.log("Sent the daily report"));
}

// A scheduler that has failed stays down, so let the platform restart the container.
kron.on("error", (error) => {
  console.error(error);
  process.exit(1);
});

const app = express();

// Neither probe checks the database or the quorum. Kron rides out an outage, and a restart would only interrupt runs.
app.get("/livez", (_request, response) => response.sendStatus(200));
app.get("/readyz", (_request, response) => response.sendStatus(kron.state === "running" ? 200 : 503));

app.post("/orders/:order", async (request, response) => {
  const job = await sendReceipt.enqueue({ order: request.params.order });
  response.location(`/receipts/${job.id}`).sendStatus(202);
});

app.get("/receipts/:id", async (request, response) => {
  const job = await sendReceipt.jobs.get(request.params.id);
  if (job) response.json({ state: job.state });
  else response.sendStatus(404);
});

// While the workers are scaled to zero, only the jobs that are waiting for them can be looked up.
app.use((error, _request, response, next) => {
  if (error.code === "KRON_UNREACHABLE") response.status(503).send(error.message);
  else next(error);
});

// Listen first, so that the liveness probe passes while Kron loads a backlog or waits for its peers.
app.listen(Number(PORT), HOST, (error) => {
  if (error) throw error;
});

// Keep the drain timeout at least 5 seconds shorter than the platform's grace period.
await kron.start({ signals: { drain: process.env.DRAIN ?? "20s" } });
