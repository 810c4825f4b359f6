/**
 * The requests of attached applications, which execute callbacks and tasks for this runtime. An application opens one
 * link, registers its timers and tasks, reports that it is ready, and then gets runs.
 *
 * | method         | parameters                   | effect                                                       |
 * | -------------- | ---------------------------- | ------------------------------------------------------------ |
 * | `app.attach`   | `{ name, format, key, … }`   | opens the link for attempts (see `remote-protocol.ts`)       |
 * | `app.schedule` | a registration, as a tuple   | schedules a timer whose callback this application has        |
 * | `app.register` | `{ ids }`                    | adds callbacks of this application to existing timers        |
 * | `app.tasks`    | `{ tasks, limits, options }` | adds tasks that this application can execute                 |
 * | `app.resume`   | `{ tokens }`                 | continues attempts that it began for an earlier runtime      |
 * | `app.enqueue`  | `{ jobs }`, as registrations | creates jobs as one change                                   |
 * | `app.ready`    | an `AppOffer`, or null       | sends it runs from now on                                    |
 * | `app.drain`    | null                         | sends it no more runs                                        |
 */

import { KronError } from "../core/errors.ts";
import { Status } from "../core/outcome.ts";
import type { Commands, ScheduleResult } from "../engine/commands.ts";
import type { Engine } from "../engine/engine.ts";
import { Jobs } from "../engine/jobs.ts";
import { GivenCallbacks } from "../engine/registration.ts";
import type { IpcCall, IpcMethod, IpcPeer } from "../ipc/methods.ts";
import type { Clock, Link, Logger, Runner } from "../ports.ts";
import type { AppRunners, AttachedApp } from "../runners/app-runners.ts";
import type { OutputSink } from "../runners/callback-context.ts";
import { RemoteRunner } from "../runners/remote-runner.ts";
import { TaskPlaces } from "../runners/task-places.ts";
import {
  type AppRequest,
  readAttach,
  readJobs,
  readLimits,
  readNames,
  readOffer,
  readOptionsOf,
  readRegistration,
  readTokens,
} from "./app-requests.ts";

/** What the service needs. */
export interface AppServiceOptions {
  readonly engine: Engine;
  readonly commands: Commands;
  readonly runners: AppRunners;
  readonly clock: Clock;
  readonly output: OutputSink;
  readonly logger: Logger;
  /** Whether this runtime has started the application with this key. That of an earlier supervisor ends soon, so it gets no new runs. */
  readonly isOwn?: ((key: string) => boolean) | undefined;
  /** Called when an application that this runtime started is ready. `key` is the one that it was started with. */
  readonly onReady?: ((key: string) => void) | undefined;
  /** Called when such an application no longer reacts. Connections of other applications are just closed. */
  readonly onBlocked?: ((key: string) => void) | undefined;
  /** Called with the names of the applications that may have attempts, when these may have changed. */
  readonly onProcesses?: ((names: readonly string[]) => void) | undefined;
}

interface Connection extends AttachedApp {
  readonly peer: IpcPeer;
  readonly request: AppRequest;
  readonly sinceMs: number;
  readonly scheduled: GivenCallbacks;
}

/** An application that is attached, as plain data. */
export interface AppView {
  readonly pid: number | null;
  readonly instance: number | null;
  readonly state: "starting" | "ready" | "draining";
  readonly callbacks: number;
  readonly running: number;
  readonly attachedAtMs: number;
}

/** A process with the tasks that it can execute now. */
export interface TaskHolder {
  /** Null if unknown. */
  readonly pid: number | null;
  readonly tasks: readonly string[];
}

/** The applications that are attached. */
export class AppService {
  readonly #options: AppServiceOptions;
  readonly #connections = new Map<number, Connection>();
  readonly #jobs: Jobs;

  constructor(options: AppServiceOptions) {
    this.#options = options;
    this.#jobs = new Jobs(options.engine);
    options.engine.readerFormats.push(() =>
      Math.min(...[...this.#connections.values()].map(({ request }) => request.format)),
    );
    options.engine.signals.claimsEnded = () => queueMicrotask(() => this.#noteProcesses());
  }

  /** The methods, by name. */
  methods(): [name: string, method: IpcMethod][] {
    const unary = (name: string, call: (params: unknown, connection: Connection) => unknown): [string, IpcMethod] => {
      return [name, { kind: "unary", call: (params, { peer }: IpcCall) => call(params, this.#of(peer)) }];
    };
    return [
      ["app.attach", { kind: "link", open: (params, link, peer) => this.#attach(readAttach(params), link, peer) }],
      unary("app.schedule", (params, connection) => this.#schedule(params, connection)),
      unary("app.register", (params, connection) => this.#register(readNames(params, "ids"), connection)),
      unary("app.tasks", (params, connection) => {
        const { engine, runners } = this.#options;
        const tasks = readNames(params, "tasks");
        for (const [task, options] of readOptionsOf(tasks, params)) engine.taskDefaults.set(task, options);
        runners.registerTasks(connection, tasks, readLimits(params));
        return null;
      }),
      unary("app.resume", (params, connection) => {
        const { engine, runners } = this.#options;
        const start: Runner["start"] = (order, done) => runners.startIn(connection, order, done);
        return { tokens: engine.claim(connection.request.name, readTokens(params), { start }) };
      }),
      unary("app.enqueue", (params) => this.#jobs.enqueue(readJobs(params))),
      unary("app.ready", (params, connection) => {
        const { key } = connection.request;
        if (key !== undefined && this.#options.isOwn?.(key) === false) return null;
        this.#options.runners.ready(connection, readOffer(params));
        connection.scheduled.endStart(this.#options.engine.clock.monotonicMs());
        this.#noteProcesses();
        if (key !== undefined) this.#options.onReady?.(key);
        return null;
      }),
      unary("app.drain", (_params, connection) => {
        // The application itself waits for its attempts to end.
        void this.#options.runners.drain(connection);
        return null;
      }),
    ];
  }

  /** The applications, as plain data. */
  apps(): AppView[] {
    return [...this.#connections.values()].map(({ peer, request, remote, slots, isReady, isDraining, sinceMs }) => ({
      pid: peer.pid ?? null,
      instance: request.instance ?? null,
      state: isDraining ? "draining" : isReady ? "ready" : "starting",
      callbacks: slots.size,
      running: remote.activeCount,
      attachedAtMs: sinceMs,
    }));
  }

  /** The applications that accept runs, with their tasks. */
  taskHolders(): TaskHolder[] {
    return [...this.#connections.values()]
      .filter(({ offer }) => offer !== undefined)
      .map(({ peer, tasks }) => ({ pid: peer.pid ?? null, tasks: [...tasks] }));
  }

  /** Gives no more runs to the processes of this key. Resolves when their current runs have ended. */
  async drain(key: string): Promise<void> {
    const connections = this.#withKey(key);
    await Promise.all(connections.map((connection) => this.#options.runners.drain(connection)));
  }

  /** The process of this key has ended, so its runs are lost, even if its connection is still open. */
  gone(key: string): void {
    for (const connection of this.#withKey(key)) {
      this.#detach(connection);
      connection.peer.close();
    }
  }

  #withKey(key: string): Connection[] {
    return [...this.#connections.values()].filter(({ request }) => request.key === key);
  }

  #of(peer: IpcPeer): Connection {
    const connection = this.#connections.get(peer.id);
    if (connection !== undefined) return connection;
    throw new KronError("KRON_IPC_PROTOCOL", "Expected app.attach before any other request about callbacks");
  }

  #attach(request: AppRequest, link: Link, peer: IpcPeer): object {
    if (this.#connections.has(peer.id)) {
      throw new KronError("KRON_IPC_PROTOCOL", "Expected one app.attach of a connection, got another");
    }
    const { clock, output, engine } = this.#options;
    const remote = new RemoteRunner(link, {
      clock,
      output,
      outputOf: () => undefined,
      keepsEnds: true,
      onStuck: () => this.#blocked(connection),
    });
    const connection: Connection = {
      id: peer.id,
      pid: peer.pid,
      isAllowed: peer.isAllowed,
      peer,
      request,
      remote,
      sinceMs: engine.clock.nowMs(),
      scheduled: new GivenCallbacks(),
      slots: new Map(),
      tasks: new Set(),
      places: new TaskPlaces(),
      startingCount: 0,
      offer: undefined,
      isReady: false,
      isDraining: false,
      whenIdle: [],
    };
    this.#connections.set(peer.id, connection);
    link.onClose(() => this.#detach(connection));
    return {};
  }

  #detach(connection: Connection): void {
    if (!this.#connections.delete(connection.peer.id)) return;
    const { pid } = connection.peer;
    const what = pid === undefined ? "The app" : `The app (pid ${pid})`;
    this.#options.runners.remove(
      connection,
      new KronError("KRON_RUNNER_LOST", `${what} disconnected before the attempt ended`),
    );
    this.#noteProcesses();
  }

  /** The next runtime waits for these processes to claim their runs. */
  #noteProcesses(): void {
    const { engine, onProcesses } = this.#options;
    // When this process ends, it leaves their runs to the next one.
    if (!engine.isInService) return;
    const working = [...this.#connections.values()].filter(({ isReady, remote }) => isReady || remote.activeCount > 0);
    const names = [...new Set([...working.map(({ request }) => request.name), ...engine.claimants])];
    onProcesses?.(names);
    for (const { offer, remote } of working) if (offer?.isStandby) remote.tellOthers(names);
  }

  /** It is blocked in a callback that should have ended, so none of its runs will end by itself. */
  #blocked(connection: Connection): void {
    const { logger, onBlocked } = this.#options;
    const { peer, request } = connection;
    logger.error({ pid: peer.pid, instance: request.instance }, "An app does not react, so its runs count as lost");
    this.#detach(connection);
    peer.close(new KronError("KRON_RUNNER_LOST", "This process did not react, so the runtime closed its connection"));
    if (request.key !== undefined) onBlocked?.(request.key);
  }

  #schedule(params: unknown, connection: Connection): Promise<ScheduleResult> {
    const { engine, commands, runners } = this.#options;
    const registration = readRegistration(params);
    const { id, definition } = registration;
    // Compiled here first, so that an invalid definition is refused before it is in the log.
    if (definition.schedule.kind === "cron") engine.recurrences.compile(id, definition.schedule);
    const attach = (slot: number): void => {
      if (definition.target.kind === "callback") runners.register(connection, slot);
    };
    return commands.schedule(registration, attach, connection.scheduled);
  }

  /** Returns the ids that no longer exist. */
  #register(ids: readonly string[], connection: Connection): object {
    const { engine, runners } = this.#options;
    const { timers } = engine.data;
    const unknown: string[] = [];
    for (const id of ids) {
      const slot = timers.slotOf(id);
      if (slot === undefined || timers.status.get(slot) === Status.CANCELLED) unknown.push(id);
      else {
        runners.register(connection, slot);
        // It had scheduled them before its connection broke.
        connection.scheduled.add(slot, timers.reference(slot));
      }
      if (slot !== undefined && runners.canRun(slot)) engine.noteCallback(slot);
    }
    return { unknown };
  }
}
