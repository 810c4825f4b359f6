/** One connection of an application to its runtime: it sends requests, and receives runs of callbacks. */

import type { Socket } from "node:net";
import { idsMax, readTokens } from "../api/app-requests.ts";
import type { RuntimeClient } from "../api/operations.ts";
import { KronError } from "../core/errors.ts";
import { formatMax } from "../core/format.ts";
import { IpcClient, type IpcClientOptions } from "../ipc/client.ts";
import type { Logger } from "../ports.ts";
import type { AppOffer } from "../runners/app-runners.ts";
import type { CallbackExecutor } from "../runners/callback-executor.ts";
import { RemoteHost, type RemoteOutput } from "../runners/remote-host.ts";
import type { Supervision } from "../supervisor/supervision.ts";
import { systemClock } from "../system/system.ts";
import { packageVersion } from "../system/version.ts";
import type { NamedFunction } from "./runtime.ts";

/** The parts that a connection needs. */
export interface AppConnectionOptions {
  readonly dataDir: string;
  /** See `AppRequest`. */
  readonly name: string;
  /** Connects to a server on another machine, instead of the runtime of `dataDir`. */
  readonly dial?: (() => Promise<Socket>) | undefined;
  readonly supervision: Supervision | undefined;
  readonly logger: Logger;
  readonly keepAlive: boolean;
  /** Executes the runs, also after this connection. */
  readonly callbacks: CallbackExecutor;
  readonly output: RemoteOutput;
  /** Called with the names of the processes that may have attempts. */
  readonly onOthers: (names: readonly string[]) => void;
}

/** A connection, from its handshake to its end. */
export class AppConnection {
  readonly client: IpcClient;
  /** The same client, with the types of the table of operations. */
  readonly asked: RuntimeClient;
  readonly #callbacks: CallbackExecutor;

  private constructor(client: IpcClient, callbacks: CallbackExecutor) {
    this.client = client;
    this.asked = client as RuntimeClient;
    this.#callbacks = callbacks;
  }

  /** Connects and attaches. Rejects as `IpcClient.connect` does. */
  static async open(options: AppConnectionOptions): Promise<AppConnection> {
    const { dataDir, name, dial, supervision, logger, keepAlive, callbacks, output, onOthers } = options;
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
      const params = { name, ...(supervision && { key: supervision.key, instance: supervision.instance }) };
      const { link } = await client.link("app.attach", { ...params, format: formatMax });
      output.connect(link);
      // From here on the host receives the messages of the link.
      new RemoteHost(link, callbacks, {
        clock: realClock,
        graceMs: 0,
        areKept: true,
        onOthers,
        onOver: () => callbacks.detach(),
      });
      return new AppConnection(client, callbacks);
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

  /** Continues the runs that this process began for the previous runtime. Runs that count as lost are told to stop. */
  async resume(): Promise<void> {
    const reply = await this.client.call("app.resume", { tokens: this.#callbacks.detachedTokens });
    this.#callbacks.dropDetached(readTokens(reply));
  }

  /** Tells the runtime to execute runs of these tasks here. */
  async registerTasks(tasks: readonly (readonly [name: string, task: NamedFunction])[]): Promise<void> {
    if (tasks.length === 0) return;
    const limits = tasks.flatMap(([, { limit }]) => (limit === undefined ? [] : [limit]));
    const options = tasks.map(([, { attempts }]) => attempts);
    await this.client.call("app.tasks", { tasks: tasks.map(([name]) => name), limits, options });
  }

  /** Accepts runs from now on. */
  async ready(offer: AppOffer): Promise<void> {
    await this.client.call("app.ready", offer);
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
