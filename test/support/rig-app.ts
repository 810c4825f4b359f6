/** An attached application for an `EngineRig`: the real attempts of a process, over a link that a test can freeze or cut. */

import { passOutput } from "../../src/api/workers/app-requests.ts";
import type { WorkerTaskOptions } from "../../src/core/options/job-options.ts";
import type { ScheduleOptions } from "../../src/core/options/options.ts";
import { readTaskLimit, type TaskLimit } from "../../src/core/policy/task-limit.ts";
import { FromApp, type Message } from "../../src/engine/execution/app-protocol.ts";
import type { App, ProcessCondition } from "../../src/engine/execution/apps.ts";
import type { Link } from "../../src/ports.ts";
import type { Callback } from "../../src/runners/callback-context.ts";
import { AppAttempts } from "../../src/runtime/attached/app-attempts.ts";
import type { EngineRig } from "./engine-rig.ts";
import { quiet } from "./quiet.ts";

/** What a `RigApp` can be made with. */
export interface RigAppOptions {
  readonly concurrency?: number;
  /** Whether it uses the slots of the runtime, as that of a supervisor does. */
  readonly isOwn?: boolean;
  /** Whether it is on another machine. */
  readonly isRemote?: boolean;
}

/** An application. It is connected and ready after `connect`. */
export class RigApp {
  readonly attempts: AppAttempts;
  readonly callbacks = new Map<string, Callback>();
  /** The messages that it has left in the directory. */
  readonly left: Message[] = [];
  /** The errors with which the runtime has closed its connections, as `blocked` or `closed`. */
  readonly closings: string[] = [];
  /** The messages that the runtime has sent. */
  readonly received: Message[] = [];
  /** What the runtime sees of the link. */
  queuedBytes = 0;
  readonly #rig: EngineRig;
  readonly #options: RigAppOptions;
  readonly #tasks = new Map<string, { readonly callback: Callback; readonly limit: TaskLimit | undefined }>();
  #condition: ProcessCondition = "sleeping";
  /** What happens when it continues; undefined while it is not halted. */
  #pending: (() => void)[] | undefined;
  #app: App | undefined;
  #link: Link | undefined;

  constructor(rig: EngineRig, options: RigAppOptions = {}) {
    this.#rig = rig;
    this.#options = options;
    this.attempts = new AppAttempts({ clock: rig.clock, logger: quiet }, rig.clock);
    rig.apps.set(this.attempts.id, this);
  }

  /** A new application that is ready. */
  static async start(rig: EngineRig, options?: RigAppOptions): Promise<RigApp> {
    const app = new RigApp(rig, options);
    await app.connect();
    return app;
  }

  get condition(): ProcessCondition {
    return this.#options.isRemote === true ? "unknown" : this.#condition;
  }

  /** The application as the engine knows it. */
  get app(): App {
    if (this.#app === undefined) throw new Error("Expected a connection");
    return this.#app;
  }

  /** Connects to the engine of now, and registers its callbacks and tasks. */
  async connect(): Promise<void> {
    const { engine, output } = this.#rig;
    const [near, far] = this.#linkPair();
    this.#link = near;
    this.#app = engine.apps.connect(this.attempts.id, this.attempts.tokens, {
      link: far,
      pid: 7,
      isOwn: this.#options.isOwn === true,
      output: (order, message) => passOutput(output, order, message),
      close: (_error, isBlocked) => {
        this.closings.push(isBlocked ? "blocked" : "closed");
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
    for (const id of this.callbacks.keys()) engine.apps.addCallback(this.app, engine.data.timers.slotOf(id) ?? -1);
    await this.#rig.settle(engine.apps.makeReady(this.app, this.#options.concurrency ?? 64));
  }

  /** Schedules a timer whose callback it has. */
  async add(id: string, options: ScheduleOptions, callback: Callback): Promise<void> {
    await this.#rig.settle(this.schedule(id, options, callback));
  }

  /** The same without waiting. */
  schedule(id: string, options: ScheduleOptions, callback: Callback): Promise<unknown> {
    const { commands, engine } = this.#rig;
    this.callbacks.set(id, callback);
    return commands.schedule(this.#rig.registrationOf(id, options), (slot) => engine.apps.addCallback(this.app, slot));
  }

  task(name: string, callback: Callback, limits: WorkerTaskOptions = {}): void {
    this.#addTask(name, callback, readTaskLimit(name, { ...limits }));
  }

  /** From now on it reads and sends nothing. */
  halt(condition: "stopped" | "computing" | "sleeping"): void {
    this.#condition = condition;
    this.#pending ??= [];
  }

  /** Ends `halt`. */
  async wake(): Promise<void> {
    const pending = this.#pending ?? [];
    this.#condition = "sleeping";
    this.#pending = undefined;
    for (const step of pending) queueMicrotask(step);
    await this.#rig.clock.settle();
  }

  /** Breaks its connection. */
  cut(): void {
    this.#link?.close();
  }

  /** Its sockets close. The process is gone `afterMs` later. */
  kill(afterMs = 0): void {
    this.halt("computing");
    this.cut();
    if (afterMs === 0) this.#condition = "gone";
    else this.#rig.clock.wakeAfter(afterMs, () => (this.#condition = "gone"));
  }

  /** Shuts down without a connection, while its process lives on. */
  leaveInDirectory(): void {
    this.attempts.leave();
    this.left.push(...this.attempts.ends, [FromApp.LEAVE]);
  }

  /** Sends a message of the test. */
  send(message: Message): void {
    this.#link?.send(message);
  }

  #addTask(name: string, callback: Callback, limit: TaskLimit | undefined): void {
    this.#tasks.set(name, { callback, limit });
    this.#rig.engine.apps.addTasks(this.app, [name], limit === undefined ? [] : [limit]);
  }

  #whenAwake(step: () => void): void {
    if (this.#pending === undefined) queueMicrotask(step);
    else this.#pending.push(step);
  }

  /** The end of the application, and that of the runtime. */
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
        // As a real link does.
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
