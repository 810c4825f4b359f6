import { concurrency, type OpenPeer } from "./peer.ts";

/** The subset of Graphile Worker's API that we use. */
interface GraphileWorker {
  readonly Logger: new (factory: () => () => void) => object;
  makeWorkerUtils(options: object): Promise<{
    migrate(): Promise<void>;
    addJob(task: string, payload: unknown): Promise<unknown>;
    addJobs(jobs: readonly object[]): Promise<unknown>;
    withPgClient(use: (client: { query(text: string): Promise<unknown> }) => Promise<unknown>): Promise<unknown>;
  }>;
  run(options: object): Promise<{ stop(): Promise<void> }>;
}

export const openGraphileWorker: OpenPeer = async ({ postgresUrl, role }, load) => {
  const { Logger, makeWorkerUtils, run } = load<GraphileWorker>("graphile-worker");
  const options = { connectionString: postgresUrl, logger: new Logger(() => () => undefined) };
  const utils = await makeWorkerUtils(options);
  if (role === undefined) await utils.migrate();
  return {
    add: (payload) => utils.addJob("job", payload),
    addMany(payloads, dueMs) {
      const runAt = dueMs === undefined ? undefined : new Date(dueMs);
      return utils.addJobs(payloads.map((payload) => ({ identifier: "job", payload, runAt })));
    },
    addWithPriorities: (jobs) => utils.addJobs(jobs.map((job) => ({ identifier: "job", ...job }))),
    analyze: () => utils.withPgClient((client) => client.query("vacuum analyze graphile_worker._private_jobs")),
    async work(job) {
      const worker = {
        concurrentJobs: concurrency,
        localQueue: { size: 500 },
        completeJobBatchDelay: 1,
        failJobBatchDelay: 1,
      };
      const runner = await run({
        ...options,
        concurrency,
        noHandleSignals: true,
        preset: { worker },
        taskList: { job },
      });
      return () => runner.stop();
    },
  };
};
