/**
 * The leader's side of the supervisors on a store. Each keeps a link open, so that the leader's status and health checks
 * cover every machine's instances, including those that are down. `supervisor-store.ts` is the other side.
 *
 *   supervisor ──▶ leader    "instances"   its instances, whenever they change
 *   leader ──▶ supervisor    "kill"        the process with this PID is stuck in a handler that should have stopped
 */

import type { ServedRuntime } from "../../api/shared/served-runtime.ts";
import type { ProcessView } from "../../contract/results/results.ts";
import { thresholds } from "../../core/health/thresholds.ts";
import type { ProcessName } from "../../core/model/runs/run-details.ts";
import type { IpcMethod } from "../../ipc/methods.ts";
import type { Link } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { isPlainObject } from "../../primitives/guards.ts";
import { sendAppDownAlert } from "../nodes/app-down-alert.ts";

/** Opens the link. It takes a `SupervisorReport`. */
export const attachMethod = "supervisor.attach";
/** Takes a `SupervisorReport`, and responds once the alerts about it have been delivered. */
export const alertMethod = "supervisor.alert";

export interface SupervisorReport {
  /** Identifies the supervisor's machine and directory, so it's the same after a restart. */
  readonly id: string;
  readonly instances: readonly ProcessView[];
}

interface Supervisor {
  readonly instances: readonly ProcessView[];
  /** Undefined once it has gone. */
  readonly link: Link | undefined;
  readonly reportedAtMs: number;
}

/** The supervisors that have reported to one term. */
export class SupervisorLinks {
  readonly #supervisors = new Map<string, Supervisor>();
  readonly #service: () => ServedRuntime;

  constructor(service: () => ServedRuntime) {
    this.#service = service;
  }

  methods(): [name: string, method: IpcMethod][] {
    const alert = async (params: unknown): Promise<null> => {
      const report = parseReport(params);
      this.#record(report, this.#supervisors.get(report.id)?.link);
      await sendAppDownAlert(this.#service());
      return null;
    };

    return [
      [attachMethod, { kind: "link", open: (params, link) => this.#attach(parseReport(params), link) }],
      [alertMethod, { kind: "unary", call: alert }],
    ];
  }

  get instances(): ProcessView[] {
    const nowMs = this.#service().realClock.monotonicMs();
    for (const [id, { link, instances, reportedAtMs }] of this.#supervisors) {
      const isAbandoned = instances.length > 0 && nowMs - reportedAtMs < thresholds.abandonedInstanceMs;
      if (link === undefined && !isAbandoned) this.#supervisors.delete(id);
    }
    // Supervisors connect in any order, and again after every takeover.
    return [...this.#supervisors].sort(([a], [b]) => a.localeCompare(b)).flatMap(([, { instances }]) => instances);
  }

  /** Has a process killed, if it's a supervisor's. */
  async kill({ host, pid }: ProcessName): Promise<void> {
    // The process may be this one, so its timeouts have to be recorded first.
    await Promise.resolve();
    await this.#service().engine.logWriter.caughtUp();

    for (const { instances, link } of this.#supervisors.values())
      if (instances.some((instance) => instance.host === host)) link?.send(["kill", pid]);
  }

  #attach(report: SupervisorReport, link: Link): null {
    const { id } = report;
    this.#record(report, link);

    link.onMessages((messages) => {
      for (const [, instances] of messages) this.#record(parseReport({ id, instances }), link);
    });
    link.onClose(() => {
      const supervisor = this.#supervisors.get(id);
      if (supervisor?.link !== link) return;
      this.#record({ id, instances: supervisor.instances.filter(({ state }) => state === "failed") }, undefined);
    });
    return null;
  }

  #record({ id, instances }: SupervisorReport, link: Link | undefined): void {
    const { engine, realClock } = this.#service();
    this.#supervisors.set(id, { instances, link, reportedAtMs: realClock.monotonicMs() });
    engine.healthSchedule.onActivity();
    engine.rearm();
  }
}

/** Lists supervised instances, merged with their connection details, followed by any other attached apps. */
export function mergeInstances(instances: readonly ProcessView[], attached: readonly ProcessView[]): ProcessView[] {
  const others = new Set(attached);
  const merged = instances.map((instance) => {
    const app = attached.find(
      ({ pid, process }) =>
        instance.pid !== null &&
        (instance.host === undefined
          ? pid === instance.pid
          : process?.pid === instance.pid && process.host === instance.host),
    );
    if (app !== undefined) others.delete(app);
    return { ...app, ...instance };
  });
  return [...merged, ...others];
}

function parseReport(params: unknown): SupervisorReport {
  const { id, instances } = Object(params);
  if (typeof id === "string" && Array.isArray(instances) && instances.every(isPlainObject))
    return params as SupervisorReport;
  throw new KronError("KRON_IPC_PROTOCOL", "Expected a supervisor's ID and instances");
}
