/**
 * A supervisor's side of `supervisor-links.ts`. It connects to the leader as a command does, and the app never depends
 * on that connection.
 *
 * If the app is down on every machine, there's no leader to send the alert. The supervisor then leads for just long
 * enough, and runs nothing but the channels that its own app has declared.
 */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { KronSettings } from "../../config/kron-options.ts";
import type { StoreSettings } from "../../config/store-options.ts";
import type { ProcessView } from "../../contract/results/results.ts";
import { thresholds } from "../../core/health/thresholds.ts";
import { IpcClient } from "../../ipc/client.ts";
import { writePrivateFile } from "../../ipc/endpoint.ts";
import type { CancelWait, Link, Logger } from "../../ports.ts";
import { StoreNode } from "../../postgres/store-node.ts";
import { ignoreErrors, isKronError, messageOf } from "../../primitives/errors.ts";
import { TargetGuard } from "../../runners/target-guard.ts";
import { processName } from "../../system/process/process-name.ts";
import { sleep } from "../../system/waiting.ts";
import { alertTimeoutMs } from "../nodes/app-down-alert.ts";
import { StoreEngine } from "../nodes/store-engine.ts";
import { alertMethod, attachMethod, type SupervisorReport } from "./supervisor-links.ts";

export interface SupervisorStoreDeps {
  readonly dataDir: string;
  readonly runtime: KronSettings;
  readonly settings: StoreSettings;
  readonly instances: () => readonly ProcessView[];
  readonly kill: (pid: number) => void;
  readonly warn: (line: string) => void;
}

/** Holds the digests of the app's channels, since a release that can't start doesn't declare any. */
const channelsName = "kron.channels";
const redialMs = 500;
/** As long as a leader waits between health checks. An app in a crash loop may never lead for that long. */
const crashLoopDelayMs = 30_000;
const ignore = (): undefined => undefined;
const silent: Logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

export class SupervisorStore {
  readonly #deps: SupervisorStoreDeps;
  readonly #closing = new AbortController();
  readonly #reporting: Promise<void>;
  #client: IpcClient | undefined;
  #link: Link | undefined;
  #lastAlert: Promise<unknown> = Promise.resolve();
  /** Set while an instance is in a crash loop. */
  #cancelCrashAlert: CancelWait | undefined;

  constructor(deps: SupervisorStoreDeps) {
    this.#deps = deps;
    this.#reporting = this.#keepReporting();
  }

  /** Call when an instance has changed. */
  update(): void {
    const { instances } = this.#report();
    this.#link?.send(["instances", instances]);

    if (instances.some(({ crashes = 0 }) => crashes >= thresholds.crashLoop.minCrashes)) {
      this.#cancelCrashAlert ??= this.#deps.runtime.clock.wakeAfter(crashLoopDelayMs, () => void this.alert(), false);
    } else {
      this.#cancelCrashAlert?.();
      this.#cancelCrashAlert = undefined;
    }
  }

  /** Remembers the app's alert channels. See `TargetGuard.digests`. */
  trustChannels(digests: readonly string[]): void {
    try {
      writePrivateFile(join(this.#deps.dataDir, channelsName), Buffer.from(digests.join("\n")));
    } catch (error) {
      this.#deps.warn(`cannot save the app's alert channels: ${messageOf(error)}`);
    }
  }

  /** Has the leader check the instances now, and deliver any alerts. Never rejects. */
  async alert(): Promise<void> {
    this.#lastAlert = this.#lastAlert
      .then(() => this.#alertWithRetries())
      .catch((error: unknown) => this.#deps.warn(`cannot send an alert: ${messageOf(error)}`));
    await this.#lastAlert;
  }

  async close(): Promise<void> {
    this.#closing.abort();
    this.#cancelCrashAlert?.();
    await this.#client?.close();
    await Promise.all([this.#reporting, this.#lastAlert]);
  }

  #report(): SupervisorReport {
    const { host } = processName();
    const instances = this.#deps.instances().map((view) => ({ ...view, host }));
    return { id: `${host} ${this.#deps.dataDir}`, instances };
  }

  async #keepReporting(): Promise<void> {
    const { clock, logger } = this.#deps.runtime;
    const { signal } = this.#closing;
    let node: StoreNode | undefined;

    while (!signal.aborted) {
      try {
        node ??= await this.#openNode();
        await this.#reportToLeader(node);
      } catch (err) {
        // The app creates the tables, and reports an outage.
        logger.debug({ err }, "Cannot report to the store's leader");
      }
      await sleep(clock, redialMs, signal);
    }
    await node?.close();
  }

  /** Resolves once there's no leader, or it has gone. */
  async #reportToLeader(node: StoreNode): Promise<void> {
    const client = await this.#dial(node);
    if (client === undefined || this.#closing.signal.aborted) return await client?.close();

    const closed = new Promise<void>((resolve) => client.onClose(() => resolve()));
    this.#client = client;
    try {
      const { link } = await client.link(attachMethod, this.#report());
      link.onMessages((messages) => {
        for (const [, pid] of messages) this.#deps.kill(Number(pid));
      });
      this.#link = link;
      this.update();
    } catch {
      await client.close();
    }

    await closed;
    this.#link = undefined;
  }

  /** The leader may be the instance that has just crashed, or another supervisor with the same news. */
  async #alertWithRetries(): Promise<void> {
    const { clock } = this.#deps.runtime;
    const deadlineMs = clock.monotonicMs() + alertTimeoutMs;

    for (;;) {
      try {
        return await this.#alertOnce();
      } catch (error) {
        const isFinal = isKronError(error, "KRON_STORE_UNUSABLE");
        if (isFinal || this.#closing.signal.aborted || clock.monotonicMs() >= deadlineMs) throw error;
        await sleep(clock, redialMs, this.#closing.signal);
      }
    }
  }

  async #alertOnce(): Promise<void> {
    const node = await this.#openNode();
    let engine: StoreEngine | undefined;
    let client: IpcClient | undefined;
    try {
      client = await this.#dial(node);
      if (client === undefined) {
        const channels = ignoreErrors(() => readFileSync(join(this.#deps.dataDir, channelsName), "utf8"));
        if (!channels) return;

        engine = await this.#openEngine(TargetGuard.forChannels(channels.split("\n")));
        await engine.lead({ exitedEpoch: await node.findExitedLeader(), isPaused: true });
        engine.term?.host.engine.suspendOrphaning(true);
        engine.term?.host.markStarted();
        client = await this.#dial(node);
      }

      if (client === undefined) throw node.unreachableError;
      await client.call(alertMethod, this.#report(), { deadlineMs: alertTimeoutMs, signal: this.#closing.signal });
    } finally {
      await client?.close();
      await Promise.all([engine?.close(0), node.close()]);
    }
  }

  async #openEngine(guard: TargetGuard): Promise<StoreEngine> {
    const { runtime, settings } = this.#deps;
    const context = { settings: { ...runtime, logger: silent }, drainMs: 0, isService: true, shutdown: ignore, guard };
    return (await StoreEngine.open(settings, context, { signal: this.#closing.signal, requiresTables: true })).engine;
  }

  #openNode(): Promise<StoreNode> {
    const { clock, random } = this.#deps.runtime;
    return StoreNode.open(this.#deps.settings, { clock, random, signal: this.#closing.signal, requiresTables: true });
  }

  async #dial(node: StoreNode): Promise<IpcClient | undefined> {
    const socket = await node.connectToLeader();
    return socket && IpcClient.overSocket(socket, { clock: this.#deps.runtime.clock });
  }
}
