/**
 * The methods that an application on another machine may call: the operations, and the methods for callbacks and tasks. As over HTTP, it
 * can use only the kinds of targets that the server was started with (`--allow`), and what it does is in the audit log.
 */

import { decodeDefinition } from "../core/definition.ts";
import { FromApp, ToApp } from "../engine/app-protocol.ts";
import type { Registration } from "../engine/registration.ts";
import type { IpcMethod } from "../ipc/methods.ts";
import type { Link } from "../ports.ts";
import { isThenable } from "../system/waiting.ts";
import { readJobs, readRegistration, readRules } from "./app-requests.ts";
import type { AllowedTarget } from "./engine-api.ts";
import { checkTarget } from "./implementations.ts";
import { type Operation, operations } from "./operations.ts";
import { type HttpName, routes } from "./routes.ts";

/** The audit log, for the calls of one application. */
export interface CallAudit {
  /** Records an action, with its error if it has failed. */
  record(action: string, error?: unknown): void;
  /** Resolves when all records are on disk, or the disk has refused them. */
  flushed(): Promise<void>;
}

type Unary = Extract<IpcMethod, { kind: "unary" }>;

/** The timers in the parameters of the methods of applications. A rule for notifications makes timers, too. */
const registrationsOf: Readonly<Record<string, (params: unknown) => readonly Pick<Registration, "definition">[]>> = {
  "app.schedule": (params) => [readRegistration(params, 0)],
  "app.enqueue": (params) => readJobs(params, 0),
  "app.notify": (params) => readRules(params)[1].map(([definition]) => ({ definition: decodeDefinition(definition) })),
};

/** The `methods` that other machines may call. `targets` are the kinds that the server may execute. */
export function networkMethods(
  methods: ReadonlyMap<string, IpcMethod>,
  targets: readonly AllowedTarget[],
  audit: CallAudit,
): ReadonlyMap<string, IpcMethod> {
  const allowed = [...targets, "callback"];
  const found = [...methods].filter(([name]) => name in operations || name.startsWith("app."));
  return new Map(found.map(([name, method]) => [name, audited(name, limited(name, method, allowed), audit)]));
}

/** The method, which refuses timers with other kinds of targets than `targets`. */
function limited(name: string, method: IpcMethod, targets: readonly string[]): IpcMethod {
  if (method.kind !== "unary") return method;
  const { input } = (operations as Readonly<Record<string, Operation>>)[name] ?? {};
  const takesTargets = input !== undefined && "targets" in input.json.properties;
  const call: Unary["call"] = (params, about) => {
    for (const registration of registrationsOf[name]?.(params) ?? []) checkTarget(registration, targets);
    return method.call(takesTargets ? { ...(params as object), targets } : params, about);
  };
  return { kind: "unary", call };
}

/** These methods do the same as an operation, and are recorded as that. */
const sameAs: Readonly<Record<string, HttpName>> = {
  "app.schedule": "timer.create",
  "timer.schedule": "timer.create",
  "app.enqueue": "job.enqueue",
};

/** The method with records in the audit log, under the name that the same request has over HTTP. */
function audited(method: string, served: IpcMethod, audit: CallAudit): IpcMethod {
  const name = sameAs[method] ?? method;
  const action = routes[name as HttpName]?.action ?? name;
  if (served.kind === "link") {
    return { kind: "link", open: (params, link, peer) => served.open(params, auditedLink(link, audit), peer) };
  }
  if (served.kind === "stream") {
    const open: typeof served.open = (params, stream) => {
      audit.record(action);
      return served.open(params, stream);
    };
    return { kind: "stream", open };
  }
  const isChange = (operations as Readonly<Record<string, Operation>>)[name]?.audit === "change";
  const done = (answer: unknown): unknown => {
    audit.record(action);
    return isChange ? audit.flushed().then(() => answer) : answer;
  };
  const call: Unary["call"] = (params, about) => {
    const failed = (error: unknown): never => {
      // A read that the application has given up is no event.
      if (isChange || !about.signal.aborted) audit.record(action, error);
      throw error;
    };
    let answer: unknown;
    try {
      answer = served.call(params, about);
    } catch (error) {
      failed(error);
    }
    return isThenable(answer) ? answer.then(done, failed) : done(answer);
  };
  return { kind: "unary", call };
}

const ends: ReadonlySet<unknown> = new Set([FromApp.SUCCEEDED, FromApp.FAILED]);

/** The link, with a record for the runs that the application gets together, and one for those that it ends together, as for a worker. */
function auditedLink(link: Link, audit: CallAudit): Link {
  let isRecorded = false;
  return {
    send(message) {
      if (message[0] === ToApp.START && !isRecorded) {
        isRecorded = true;
        queueMicrotask(() => {
          isRecorded = false;
        });
        audit.record(routes["worker.poll"].action);
      }
      link.send(message);
    },
    onMessages: (listener) =>
      link.onMessages((messages) => {
        if (messages.some(([kind]) => ends.has(kind))) audit.record(routes["run.complete"].action);
        listener(messages);
      }),
    onClose: (listener) => link.onClose(listener),
    get queuedBytes() {
      return link.queuedBytes;
    },
    close: () => link.close(),
  };
}
