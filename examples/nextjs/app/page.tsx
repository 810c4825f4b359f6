import { type JobView, kron } from "kron-scheduler";
import { connection } from "next/server";
import { buildReport } from "../jobs/tasks.ts";
import { requestReport } from "./actions.ts";
import { AutoRefresh } from "./auto-refresh.tsx";

export default async function Reports() {
  // Kron isn't running during the build, so don't prerender this page.
  await connection();

  const { items: jobs } = await buildReport.jobs.list({ limit: 10 });
  const [nextRun] = await kron.timers.nextRuns("daily-report", 1);
  const isBusy = jobs.some((job) => job.state === "waiting" || job.state === "running");

  return (
    <main>
      <header>
        <h1>Reports</h1>
        <a href="/kron">Dashboard</a>
      </header>
      {nextRun && <p>The next daily report starts on {nextRun.toUTCString()}.</p>}

      <form action={requestReport}>
        <input name="title" aria-label="Title" defaultValue="Quarterly sales" maxLength={80} required />
        <button type="submit">Build report</button>
      </form>

      <ul>
        {jobs
          .toSorted((a, b) => b.createdAtMs - a.createdAtMs)
          .map((job) => (
            <Report key={job.id} job={job} />
          ))}
      </ul>
      <AutoRefresh intervalMs={isBusy ? 500 : 5_000} />
    </main>
  );
}

function Report({ job }: { job: JobView<{ title: string }, { orders: number }> }) {
  const progress = job.progress as { fraction: number; note: string } | undefined;
  const status = job.state === "running" ? progress?.note : job.error?.message;

  return (
    <li>
      <header>
        <strong>{job.payload.title}</strong>
        <span>{job.state}</span>
      </header>
      <progress aria-label="Progress" value={job.result ? 1 : (progress?.fraction ?? 0)} />
      <p>{job.result ? `${job.result.orders} orders` : status}</p>
    </li>
  );
}
