/**
 * The worker thread behind `heartbeat.ts`. Most processes never block their event loop for long, so it doesn't load the
 * database driver or the IPC client, or open a connection, until the main thread falls behind.
 */

import { parentPort } from "node:worker_threads";
import type { IpcClient } from "../ipc/client.ts";
import type { IpcSocket } from "../ipc/connection.ts";
import type { Database, ThreadConnection } from "../postgres/database.ts";
import type { LeaderRoute } from "../postgres/store-node.ts";
import { RenewalTime } from "../postgres/tables/leader-lease.ts";
import { openThreadPool } from "../postgres/thread-pool.ts";
import { systemClock } from "../system/system.ts";
import { sleep } from "../system/waiting.ts";
import { takeReport } from "./attempt-board.ts";
import { watchTicks } from "./event-loop-ticks.ts";
import type { AppHeartbeat, HeartbeatMessage, LeaderHeartbeat } from "./heartbeat.ts";

/** No runs start anywhere while the leader is blocked, so after this many lease periods we allow a failover. */
const maxBlockedLeases = 30;
/**
 * The thread steps in when this fraction of the lease has passed without a renewal. The main thread renews after a
 * quarter.
 */
const lateFraction = 0.4;
const deadlineMs = 3_000;

const clock = systemClock();
const running = new Map<number, AbortController>();
const ignore = (): undefined => undefined;

parentPort?.on("message", ({ key, heartbeat }: HeartbeatMessage) => {
  running.get(key)?.abort();
  running.delete(key);
  if (heartbeat === undefined) return;

  const stop = new AbortController();
  running.set(key, stop);
  // A rejection crashes the thread, and the main thread logs it.
  void (heartbeat.kind === "leader" ? keepLeaderLease(heartbeat, stop.signal) : keepAppLease(heartbeat, stop.signal));
});

async function keepLeaderLease(heartbeat: LeaderHeartbeat, signal: AbortSignal): Promise<void> {
  const { connection, statement, epoch, leaseMs, times } = heartbeat;
  let database: Database | undefined;
  for (; !signal.aborted; await sleep(clock, leaseMs / 10, signal)) {
    const nowMs = clock.monotonicMs();
    const ageOf = (time: number): number => nowMs - (times[time] ?? 0);
    if (ageOf(RenewalTime.main) > leaseMs * maxBlockedLeases) break;
    if (Math.min(ageOf(RenewalTime.main), ageOf(RenewalTime.thread)) <= leaseMs * lateFraction) continue;

    database ??= await openDatabase(connection);
    // Entry 0 always exists. Only the main thread checks whether the database has lost entries.
    const result = await database.query(statement, [epoch, 0]).catch(ignore);
    if (result?.rowCount === 0) break;
    times[result === undefined ? RenewalTime.threadFailure : RenewalTime.thread] = nowMs;
  }

  await database?.close();
}

async function keepAppLease({ appId, route, ticks, board }: AppHeartbeat, signal: AbortSignal): Promise<void> {
  let client: IpcClient | undefined;
  const disconnect = async (): Promise<void> => {
    await client?.close();
    client = undefined;
  };

  await watchTicks(ticks, signal, async (isBlocked) => {
    if (!isBlocked) return disconnect();
    try {
      client ??= await connect(route);
      await client.call("app.alive", { id: appId, report: takeReport(board) }, { deadlineMs });
    } catch {
      // Reconnect on the next tick. The main thread reports an unreachable runtime once it's free again.
      await disconnect();
    }
  });
  await disconnect();
}

async function openDatabase(connection: ThreadConnection): Promise<Database> {
  return (await import("../postgres/database.ts")).Database.open(openThreadPool(connection), 1);
}

async function connect(route: LeaderRoute): Promise<IpcClient> {
  const { IpcClient } = await import("../ipc/client.ts");
  return IpcClient.overSocket(await dialLeader(route), { clock, deadlineMs });
}

/** Looks the leader up again, because it may have changed while the main thread was blocked. */
async function dialLeader({ connection, schema }: LeaderRoute): Promise<IpcSocket> {
  const [database, { openRelaySocket }, { LogTable }, { RelayTables }] = await Promise.all([
    openDatabase(connection),
    import("../postgres/relay/relay.ts"),
    import("../postgres/tables/log-table.ts"),
    import("../postgres/tables/relay-tables.ts"),
  ]);

  try {
    const { epoch } = await new LogTable(database, schema, 0).head();
    const socket = await openRelaySocket(new RelayTables(database, schema, epoch), clock);
    return socket.once("close", () => void database.close());
  } catch (error) {
    await database.close();
    throw error;
  }
}
