/** One connection of an application to its runtime: it sends requests, and receives runs of callbacks. */

import type { Socket } from "node:net";
import { idsMax } from "../api/app-requests.ts";
import type { RuntimeClient } from "../api/operations.ts";
import { KronError } from "../core/errors.ts";
import { formatMax } from "../core/format.ts";
import { IpcClient, type IpcClientOptions } from "../ipc/client.ts";
import type { Logger } from "../ports.ts";
import type { Supervision } from "../supervisor/supervision.ts";
import { systemClock } from "../system/system.ts";
import { packageVersion } from "../system/version.ts";
import type { AppAttempts, AttemptSource } from "./app-attempts.ts";
import type { NamedFunction } from "./runtime.ts";

/** The parts that a connection needs. */
export interface AppConnectionOptions {
  readonly dataDir: string;
  /** Connects to a server on another machine, instead of the runtime of `dataDir`. */
  readonly dial?: (() => Promise<Socket>) | undefined;
  readonly supervision: Supervision | undefined;
  readonly logger: Logger;
  readonly keepAlive: boolean;
  /** Executes the runs, also after this connection. */
  readonly attempts: AppAttempts;
  readonly source: AttemptSource;
}

/** A connection, from its handshake to its end. */
export class AppConnection {
  readonly client: IpcClient;
  /** The same client, with the types of the table of operations. */
  readonly asked: RuntimeClient;

  private constructor(client: IpcClient) {
    this.client = client;
    this.asked = client as RuntimeClient;
  }

  /** Connects and attaches. Rejects as `IpcClient.connect` does. */
  static async open(options: AppConnectionOptions): Promise<AppConnection> {
    const { dataDir, dial, supervision, logger, keepAlive, attempts, source } = options;
    const realClock = systemClock();
    const session: IpcClientOptions = {
      clock: realClock,
      name: "app",
      version: packageVersion(),
      keepAlive,
      report: (err, message) => logger.error({ err }, message),
    };
    const client = await (dial === undefined
      ? IpcClient.connect(dataDir, session)
      : IpcClient.over(await dial(), session));
    try {
      const { id, tokens } = attempts;
      const params = {
        id,
        tokens,
        format: formatMax,
        ...(supervision && { key: supervision.key, instance: supervision.instance }),
      };
      const { link } = await client.link("app.attach", params);
      attempts.connect(link, source);
      return new AppConnection(client);
    } catch (error) {
      await client.close();
      throw error;
    }
  }

  /** Tells the runtime to run recorded timers here. Returns the ids of those that do not exist. */
  async register(ids: readonly string[]): Promise<readonly string[]> {
    const unknown: string[] = [];
    for (let from = 0; from < ids.length; from += idsMax) {
      const reply = await this.client.call("app.register", { ids: ids.slice(from, from + idsMax) });
      unknown.push(...readUnknown(reply));
    }
    return unknown;
  }

  /** Tells the runtime to execute runs of these tasks here. */
  async registerTasks(tasks: readonly (readonly [name: string, task: NamedFunction])[]): Promise<void> {
    if (tasks.length === 0) return;
    const limits = tasks.flatMap(([, { limit }]) => (limit === undefined ? [] : [limit]));
    const options = tasks.map(([, { attempts }]) => attempts);
    await this.client.call("app.tasks", { tasks: tasks.map(([name]) => name), limits, options });
  }

  /** Accepts runs from now on. */
  async ready(concurrency: number): Promise<void> {
    await this.client.call("app.ready", { concurrency });
  }

  /** Accepts no more runs. Never rejects: a runtime that does not answer sends none. */
  async drain(): Promise<void> {
    await this.client.call("app.drain", null, { deadlineMs: 2_000 }).catch(() => undefined);
  }

  close(): Promise<void> {
    return this.client.close();
  }
}

function readUnknown(reply: unknown): readonly string[] {
  const { unknown } = (reply ?? {}) as { unknown?: unknown };
  if (Array.isArray(unknown)) return unknown.filter((id) => typeof id === "string");
  throw new KronError("KRON_IPC_PROTOCOL", "Expected the ids that are not known");
}
