import { concurrency, createPayload, type Payload } from "../peers/peer.ts";
import { startWithBacklog } from "../start-with-backlog.ts";
import { timeMs, type Workload } from "../workload.ts";

const groupCount = 1_000;
/** One job in 19 fails once, which is one attempt in 20. It's coprime with `groupCount`, so every group has failures. */
const jobsPerFailure = 19;

export const workload: Workload = {
  name: "ordered",
  title: "Ordered groups",
  description: `Throughput when draining 30,000 jobs with 2 KB payloads in 1,000 groups, from a cold start, with a concurrency of ${concurrency}.
The handler only reads the payload. 5% of attempts fail, and are retried after 10 ms.`,
  columns: { rate: { title: "Jobs", unit: "/s" } },
  rows: { limited: "`groupConcurrency: 1`", ordered: "`ordered: true`" },
  async measure(row, context) {
    const count = 30_000 * context.scale;
    const kron = await startWithBacklog(context, count, (n) => ({
      payload: createPayload(n, 2),
      group: `g${n % groupCount}`,
    }));
    const limits = row === "ordered" ? { ordered: true } : { groupConcurrency: 1 };

    let remaining = count;
    const drain = () =>
      new Promise<void>((resolve) => {
        kron.task<Payload>("work", { ...limits, retry: { backoff: "fixed", base: "10ms" } }, ({ payload, attempt }) => {
          if (payload.number % jobsPerFailure === 0 && attempt === 1) throw new Error("Failed");
          if (--remaining === 0) resolve();
        });
      });
    return { rate: (count * 1_000) / (await timeMs(drain)) };
  },
};
