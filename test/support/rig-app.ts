/** An attached app for an `EngineRig`. It runs real attempts over a link that the test can suspend or cut. */

import { quiet } from "../../scripts/harness/quiet.ts";
import { forwardOutput } from "../../src/api/workers/app-requests.ts";
import { AppAttempts } from "../../src/attach/app-attempts.ts";
import { parseQueueLimits, type QueueLimitOptions } from "../../src/core/options/queue-options.ts";
import type { ScheduleOptions } from "../../src/core/options/timer-options.ts";
import type { QueueDeclaration } from "../../src/core/policy/queue.ts";
import { encodeLimits } from "../../src/core/policy/queue-limits.ts";
import type { App } from "../../src/engine/apps/app.ts";
import type { ProcessCondition } from "../../src/engine/apps/app-liveness.ts";
import { FromApp, type Message } from "../../src/engine/apps/app-protocol.ts";
import type { Callback } from "../../src/handler/run-context.ts";
import type { Link } from "../../src/ports.ts";
import type { EngineRig } from "./engine-rig.ts";

export interface RigAppOptions {
  readonly concurrency?: number;
  /** Whether the app shares the runtime's slots, as a supervised app does. */
  readonly isOwn?: boolean;
  /** Whether the app is on another machine. */
  readonly isRemote?: boolean;
}

/** A simulated attached app. It's ready once `connect` resolves. */
export class RigApp {
  readonly attempts: AppAttempts;
  readonly callbacks = new Map<string, Callback>();
  /** Messages that the app spooled to the data directory. */
  readonly spooled: Message[] = [];
  /** Each time the runtime closed the app's connection, as `blocked` or `closed`. */
  readonly closeReasons: string[] = [];
  /** Messages received from the runtime. */
  readonly received: Message[] = [];
  /** The link backlog that the runtime sees. */
  queuedBytes = 0;
  readonly #rig: EngineRig;
  readonly #options: RigAppOptions;
  readonly #tasks = new Map<string, { readonly callback: Callback; readonly limit: QueueDeclaration | undefined }>();
  #condition: "running" | "blocked" | "suspended" | "gone" = "running";
  /** Steps deferred until the app resumes. Undefined unless it's halted. */
  #pending: (() => void)[] | undefined;
  #app: App | undefined;
  #link: Link | undefined;

  constructor(rig: EngineRig, options: RigAppOptions = {}) {
    this.#rig = rig;
    this.#options = options;
    this.attempts = new AppAttempts({ clock: rig.clock, logger: quiet }, rig.clock);
    rig.apps.set(this.attempts.id, this);
  }

  /** Creates an app and connects it. */
  static async start(rig: EngineRig, options?: RigAppOptions): Promise<RigApp> {
    const app = new RigApp(rig, options);
    await app.connect();
    return app;
  }

  get condition(): ProcessCondition {
    if (this.#options.isRemote === true) return "unknown";
    return this.#condition === "gone" ? "gone" : "alive";
  }

  /** A remote app's heartbeats go through `Apps.onThreadHeartbeat` instead. */
  get hasHeartbeat(): boolean {
    return this.#condition === "blocked" && this.#options.isRemote !== true;
  }

  /** The engine's record of this app. */
  get app(): App {
    if (this.#app === undefined) throw new Error("The app isn't connected; call connect() first");
    return this.#app;
  }

  /** Connects to the current engine and registers the app's callbacks and tasks. */
  async connect(): Promise<void> {
    const { engine, output } = this.#rig;
    const [near, far] = this.#linkPair();
    this.#link = near;
    this.#app = engine.apps.connect(this.attempts.id, this.attempts.tokens, {
      link: far,
      pid: 7,
      isOwn: this.#options.isOwn === true,
      output: (order, message) => forwardOutput(output, order, message),
      close: (_error, isBlocked) => {
        this.closeReasons.push(isBlocked ? "blocked" : "closed");
        far.close();
      },
    });
    this.attempts.connect(near, {
      callbackOf: ({ target, timerId }) =>
        target.kind === "task" ? this.#tasks.get(target.task)?.callback : this.callbacks.get(timerId),
      free: (ids) => {
        for (const id of ids) this.callbacks.delete(id);
      },
    });
    for (const [name, { callback, limit }] of this.#tasks) this.#addTask(name, callback, limit);
    for (const id of this.callbacks.keys())
      engine.apps.registry.addCallback(this.app, engine.state.items.indexOf(id) ?? -1);
    await this.#rig.settle(
      engine.apps.markReady(this.app, this.#options.concurrency ?? 64, this.#options.concurrency !== undefined),
    );
  }

  /** Schedules a timer with a callback in this app, and waits for the commit. */
  async add(id: string, options: ScheduleOptions, callback: Callback): Promise<void> {
    await this.#rig.settle(this.schedule(id, options, callback));
  }

  /** Like `add`, but doesn't settle the clock. */
  schedule(id: string, options: ScheduleOptions, callback: Callback): Promise<unknown> {
    const { commands, engine } = this.#rig;
    this.callbacks.set(id, callback);
    return commands.schedules.schedule(this.#rig.registrationOf(id, options), (itemIndex) =>
      engine.apps.registry.addCallback(this.app, itemIndex),
    );
  }

  task(name: string, callback: Callback, limits: QueueLimitOptions = {}, queueTasks = [name]): void {
    this.#addTask(
      name,
      callback,
      Object.keys(limits).length === 0
        ? undefined
        : [name, queueTasks, ...encodeLimits(parseQueueLimits({ ...limits }))],
    );
  }

  /** Stops the app from reading or sending messages. A blocked app's thread still heartbeats. */
  halt(condition: "blocked" | "suspended"): void {
    this.#condition = condition;
    this.#pending ??= [];
  }

  /** Resumes after `halt`. */
  async wake(): Promise<void> {
    const pending = this.#pending ?? [];
    this.#condition = "running";
    this.#pending = undefined;
    for (const step of pending) queueMicrotask(step);
    await this.#rig.clock.settle();
  }

  /** Cuts the connection. */
  cut(): void {
    this.#link?.close();
  }

  /** Closes the app's sockets immediately. Its process exits `afterMs` later. */
  kill(afterMs = 0): void {
    this.halt("suspended");
    this.cut();
    if (afterMs === 0) this.#condition = "gone";
    else this.#rig.clock.wakeAfter(afterMs, () => (this.#condition = "gone"));
  }

  /** Shuts down while disconnected, spooling results to the data directory. The process stays alive. */
  shutDownDisconnected(): void {
    this.attempts.leave();
    this.spooled.push(...this.attempts.results, [FromApp.LEAVE]);
  }

  /** Sends a raw message to the runtime. */
  send(message: Message): void {
    this.#link?.send(message);
  }

  #addTask(name: string, callback: Callback, limit: QueueDeclaration | undefined): void {
    this.#tasks.set(name, { callback, limit });
    this.#rig.engine.apps.registry.addTasks(this.app, [name], limit === undefined ? [] : [limit]);
  }

  #whenAwake(step: () => void): void {
    if (this.#pending === undefined) queueMicrotask(step);
    else this.#pending.push(step);
  }

  /** Returns both ends of a link: the app's, then the runtime's. */
  #linkPair(): [Link, Link] {
    const readers: ((messages: readonly Message[]) => void)[] = [];
    const closers: [(() => void)[], (() => void)[]] = [[], []];
    const { processClock } = this.#rig;
    let isOpen = true;
    const close = (): void => {
      isOpen = false;
      queueMicrotask(() => {
        for (const listener of closers[1].splice(0)) if (!processClock.isDead) listener();
      });
      this.#whenAwake(() => {
        for (const listener of closers[0].splice(0)) listener();
      });
    };
    const toRuntime = (message: Message): void => {
      try {
        if (isOpen && !processClock.isDead) readers[1]?.([message]);
      } catch {
        // A real link also closes when its listener throws.
        close();
      }
    };
    const end = (side: 0 | 1, send: Link["send"]): Link => {
      const queuedBytes = (): number => (side === 1 ? this.queuedBytes : 0);
      return {
        send,
        onMessages: (listener) => {
          readers[side] = listener;
        },
        onClose: (listener) => void closers[side].push(() => listener(undefined)),
        get queuedBytes() {
          return queuedBytes();
        },
        close,
      };
    };
    const toApp = (message: Message): void => {
      if (!isOpen) return;
      const copy = structuredClone(message);
      this.received.push(copy);
      this.#whenAwake(() => readers[0]?.([copy]));
    };
    return [end(0, (message) => this.#whenAwake(toRuntime.bind(undefined, structuredClone(message)))), end(1, toApp)];
  }
}
