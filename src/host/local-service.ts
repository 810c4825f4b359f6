/** Adapts an engine in this process to the interface that the IPC service expects. */

import type { RuntimePhase, ServedRuntime } from "../api/shared/served-runtime.ts";
import type { AppService, AppServiceOptions } from "../api/workers/app-service.ts";
import type { ProcessView } from "../contract/results/results.ts";
import { logFieldsOf, subjectOf } from "../core/model/runs/attempt-info.ts";
import { parseRunId } from "../core/model/runs/run.ts";
import { nodeDisk } from "../disk/node-disk.ts";
import type { HealthOutlook } from "../engine/alerts/health-schedule.ts";
import type { EventHub } from "../engine/events/event-hub.ts";
import { findOrigin } from "../engine/events/event-origin.ts";
import { type EventSink, emitProgress } from "../engine/events/events.ts";
import type { OutputSink } from "../handler/callback-context.ts";
import type { Disk, Logger } from "../ports.ts";
import { lazily } from "../system/process/package-files.ts";
import { processName } from "../system/process/process-name.ts";
import { systemClock, toDate } from "../system/system.ts";
import type { EngineHost } from "./engine-host.ts";

const importHealth = lazily(() => import("../api/health/health-monitor.ts"));

/** A live runtime, which apps can attach to. */
export interface LocalService extends Required<Omit<ServedRuntime, "absence">> {
  readonly attaching: AttachOptions;
}

/** The attached-app listeners that a runtime's creator can set. */
type AppListener = "isOwn" | "onReady" | "onBlocked" | "onSchedule";

/** Options for running handlers in attached apps. */
interface AttachOptions extends Pick<AppServiceOptions, "output" | "raiseRetention" | AppListener> {
  /** Receives the app service before any app can attach. */
  readonly onServiceCreated: (apps: AppService) => void;
}

/** What the engine's mode (embedded, supervisor or server) provides. */
export interface LocalServiceOptions extends Pick<AttachOptions, AppListener> {
  readonly dataDir: string;
  readonly mode: ServedRuntime["mode"];
  readonly events: EventHub;
  readonly disk: Disk | undefined;
  /** Set if the log is in PostgreSQL. */
  readonly store?: object | undefined;
  phase(): RuntimePhase;
  drainMs(): number;
  /** Shuts down at a client's request. */
  shutdown(timeoutMs: number): void;
  /** Overrides the list of attached apps, for a mode that knows more about them. */
  readonly apps?: () => readonly ProcessView[];
  /** Called with the service for attached apps once it's created. */
  readonly onServing?: (apps: AppService) => void;
}

/** Creates the `ServedRuntime` for an engine host, and schedules its health checks. */
export function createLocalService(host: EngineHost, options: LocalServiceOptions): LocalService {
  const { engine, commands, history, snapshots, eraser, uuid, output } = host;
  const { dataDir, mode, events, isOwn, onReady, onBlocked, onSchedule } = options;
  let appService: AppService | undefined;
  const service: LocalService = {
    dataDir,
    uuid,
    mode,
    startedAtMs: engine.clock.nowMs(),
    engine,
    commands,
    history,
    snapshots,
    eraser,
    events,
    disk: options.disk ?? nodeDisk,
    realClock: systemClock(),
    phase: () => options.phase(),
    drainMs: () => options.drainMs(),
    shutdown: (timeoutMs) => {
      const drained = host.whenDrained();
      options.shutdown(timeoutMs);
      return drained;
    },
    apps: () => {
      engine.apps.checkIdleApps();
      return options.apps?.() ?? appService?.apps() ?? [];
    },
    taskProcesses: () => [
      { pid: process.pid, process: processName(), tasks: host.tasks },
      ...(appService?.apps() ?? []).filter(({ state }) => state === "ready"),
    ],
    hosts: () => host.hosts?.views() ?? [],
    cluster: () => host.cluster,
    retention: () => host.retention,
    hasStore: options.store !== undefined,
    attaching: {
      output,
      raiseRetention: (limits) => host.raiseRetention(limits),
      isOwn,
      onReady,
      onBlocked,
      onSchedule,
      onServiceCreated: (apps) => {
        appService = apps;
        options.onServing?.(apps);
      },
    },
  };

  events.findOrigin = (run) => {
    const found = typeof run === "string" ? engine.state.runs.get(parseRunId(run) ?? 0) : run;
    return findOrigin(engine, found, service.startedAtMs);
  };
  engine.healthSchedule.start(() => runHealthChecks(service));
  return service;
}

/** Runs a round of checks, and reports the issues that have changed. Never rejects. */
export async function runHealthChecks(service: ServedRuntime): Promise<HealthOutlook> {
  try {
    return await (await importHealth()).watchHealth(service);
  } catch (err) {
    // A shutdown or failover closes the history, even if the checks are reading it.
    if (service.engine.isInService)
      service.engine.logger.warn({ err }, "Cannot run the health checks. Kron will retry");
    return { isIdle: false, nextDueMs: Number.POSITIVE_INFINITY };
  }
}

/** Creates a sink that emits handlers' log lines and progress as events, and also writes the lines to `logger`. */
export function createOutputEmitter(events: EventSink, logger: Logger): OutputSink {
  return {
    toDate,
    line: (spec, level, message, fields, atMs) => {
      const extra = fields === undefined ? undefined : { fields };
      events.emit("log", { ...subjectOf(spec), atMs, level, message, ...extra });
      logger[level]({ ...logFieldsOf(spec), ...fields }, message);
    },
    progress: (spec, progress, atMs) => emitProgress(events, spec, progress, atMs),
  };
}
