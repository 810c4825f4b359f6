/** One customer's jobs in every kind of state, beside a customer whose address contains theirs. */

import { once } from "node:events";
import { until } from "../../scripts/harness/deadline.ts";
import { type Kron, NonRetriableError, type RunContext } from "../../src/index.ts";

export const joe = "joe@example.org";

interface Mail {
  readonly to: string;
  readonly ending?: "dead" | "running";
}

/** Call before `start`. The function that it returns resolves once each job is in the state that it's named after. */
export function defineCustomerJobs(kron: Pick<Kron, "task" | "jobs">): () => Promise<void> {
  const render = kron.task("render", () => "page");
  const report = kron.task("report", ({ invoke }) => invoke("render", render));
  const mail = kron.task("mail", async ({ payload: { ending }, signal }: RunContext<Mail>) => {
    if (ending === "dead") throw new NonRetriableError("Bounced");
    if (ending === "running") await once(signal, "abort");
  });

  return async () => {
    await mail.enqueue({ to: joe }, { id: "completed" });
    await mail.enqueue({ to: joe, ending: "dead" }, { id: "dead" });
    await mail.enqueue({ to: joe }, { id: "scheduled", after: "1d" });
    await mail.enqueue({ to: `billy.${joe}` }, { id: "billy" });
    await mail.enqueue({ to: "ada@example.org" }, { id: "ada" });
    await report.enqueue({ to: joe }, { id: "parent" });
    await until(async () => (await kron.jobs.count({ state: ["completed", "dead"] })) === 6, "the jobs finish");

    await mail.enqueue({ to: joe, ending: "running" }, { id: "running" });
    await until(async () => (await kron.jobs.get("running"))?.state === "running", "the last one starts");
  };
}

export async function remainingIds(kron: Pick<Kron, "jobs">): Promise<string[]> {
  return (await kron.jobs.list()).items.map(({ id }) => id).sort();
}
