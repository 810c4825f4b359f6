import { load } from "./packages.ts";
import { inBatches, type Peer, type Settings } from "./peer.ts";

/** The subset of Graphile Worker's API that we use. */
interface GraphileWorker {
  readonly Logger: new (factory: () => () => void) => object;
  makeWorkerUtils(options: object): Promise<{
    migrate(): Promise<void>;
    addJob(task: string, payload: unknown): Promise<unknown>;
    release(): Promise<void>;
  }>;
  run(options: object): Promise<{
    readonly events: { on(event: "job:complete", listener: () => void): void };
    stop(): Promise<void>;
  }>;
}

interface Pg {
  readonly Pool: new (
    options: object,
  ) => {
    on(event: "error", listener: () => void): void;
    query(text: string, values?: readonly unknown[]): Promise<unknown>;
  };
}

const addManySql = `select 1 from graphile_worker.add_jobs(array(
  select json_populate_record(null::graphile_worker.job_spec,
    json_build_object('identifier', 'job', 'payload', json_build_object('number', number), 'run_at', $2::timestamptz))
  from generate_series(1, $1::int) number))`;

/** Opens Graphile Worker, tuned as its performance docs recommend: a local queue of at least 500 jobs, and batched completions. */
export async function openGraphileWorker({ packages, postgresUrl, concurrency }: Settings): Promise<Peer> {
  const { Logger, makeWorkerUtils, run } = load<GraphileWorker>(packages, "graphile-worker");
  const { Pool } = load<Pg>(packages, "pg");
  const pgPool = new Pool({ connectionString: postgresUrl, max: 10 });
  pgPool.on("error", () => undefined);
  const utils = await makeWorkerUtils({ pgPool });
  await utils.migrate();
  let runner: Awaited<ReturnType<GraphileWorker["run"]>> | undefined;
  return {
    add: async (number) => void (await utils.addJob("job", { number })),
    addDueAt: (dueMs, count) => inBatches(count, 500, (size) => pgPool.query(addManySql, [size, new Date(dueMs)])),
    work: async (onStarted, onCompleted) => {
      await pgPool.query("vacuum analyze graphile_worker._private_jobs");
      const worker = {
        completeJobBatchDelay: 1,
        failJobBatchDelay: 1,
        concurrentJobs: concurrency,
        localQueue: { size: Math.max(500, concurrency) },
      };
      runner = await run({
        pgPool,
        concurrency,
        pollInterval: 250,
        noHandleSignals: true,
        preset: { worker },
        logger: new Logger(() => () => undefined),
        taskList: { job: async () => onStarted() },
      });
      runner.events.on("job:complete", onCompleted);
    },
    close: async () => {
      await runner?.stop();
      await utils.release();
    },
  };
}
