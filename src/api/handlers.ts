/** Assembles the handlers that only need an engine, which may be live or loaded offline. `service.ts` adds the rest. */

import { dashboardOperations } from "../contract/operations/dashboard-operations.ts";
import { queueOperations } from "../contract/operations/queue-operations.ts";
import {
  type InputOf,
  isList,
  type ListName,
  type MethodName,
  operations,
  type ResponseOf,
} from "../contract/operations.ts";
import type { Tenant } from "../core/model/ids.ts";
import type { RawOptions } from "../primitives/guards.ts";
import { lazily } from "../system/process/package-files.ts";
import { bulkHandlers } from "./bulk/bulk-handlers.ts";
import { jobHandlers } from "./jobs/job-handlers.ts";
import { listAll } from "./lists.ts";
import { pauseHandlers } from "./queues/pause-handlers.ts";
import { adminHandlers } from "./runtime/admin-handlers.ts";
import { afterRecalls } from "./shared/after-recalls.ts";
import type { Handlers } from "./shared/handler-table.ts";
import type { QueryContext } from "./shared/query-context.ts";
import { timerHandlers } from "./timers/timer-handlers.ts";

export const handlers = {
  ...timerHandlers,
  ...jobHandlers,
  ...bulkHandlers,
  ...pauseHandlers,
  ...adminHandlers,
  ...loadOnFirstUse(queueOperations, async () => (await import("./queues/queue-handlers.ts")).queueHandlers),
  ...loadOnFirstUse(
    dashboardOperations,
    async () => (await import("./dashboard/dashboard-handlers.ts")).dashboardHandlers,
  ),
};

/** The name of an operation in this table, or of a list. */
export type HandlerName = keyof typeof handlers | ListName;

const neverAborted = new AbortController().signal;

/**
 * Executes an operation, returning a list in full. `callerTenant` is the tenant that the caller is confined to, whose
 * sessions its request ID belongs to, or null. `signal` aborts a wait. Deliberately not `async`, because thousands of
 * calls may be pending.
 */
export function executeOperation<Name extends HandlerName>(
  context: QueryContext,
  name: Name,
  input: InputOf<Name>,
  callerTenant: Tenant,
  signal: AbortSignal = neverAborted,
): Promise<ResponseOf<Name>> {
  // The compiler can't resolve an operation's types while its name is generic.
  if (isList(name)) return listAll<ListName>(context, name, input as InputOf<ListName>) as Promise<ResponseOf<Name>>;

  const handler = handlers[name as keyof typeof handlers] as (...args: unknown[]) => unknown;
  try {
    return Promise.resolve(
      executeOnce(context, name, input, callerTenant, (scoped) => handler(scoped, input, signal)) as ResponseOf<Name>,
    );
  } catch (error) {
    return Promise.reject(error);
  }
}

/** Calls an operation's handler, unless `input` has a request ID that has already been executed. See `Sessions.run`. */
export function executeOnce<Context extends QueryContext>(
  context: Context,
  name: MethodName,
  input: object,
  callerTenant: Tenant,
  execute: (context: Context) => unknown,
): unknown {
  const result = executeUnlessRepeated(context, name, input, callerTenant, execute);
  return result instanceof Promise && operations[name].kind === "change"
    ? afterRecalls(context.engine, result)
    : result;
}

function executeUnlessRepeated<Context extends QueryContext>(
  context: Context,
  name: MethodName,
  input: object,
  callerTenant: Tenant,
  execute: (context: Context) => unknown,
): unknown {
  const { requestId, dryRun, tenant, id, queue, action, jobs } = input as RawOptions;
  if (requestId === undefined || dryRun === true) return execute(context);

  const subject = id ?? queue ?? (jobs as readonly RawOptions[] | undefined)?.[0]?.id;
  const scope = [name, tenant ?? "", subject, action];
  return context.engine.sessions.run(requestId, scope, callerTenant, (call) => execute({ ...context, call }));
}

/** Stands in for a subject's handlers, so that an app that never calls one doesn't load them. */
function loadOnFirstUse<Operations extends object>(
  operations: Operations,
  load: () => Promise<Handlers<Operations>>,
): Handlers<Operations> {
  const loadHandlers = lazily(load) as () => Promise<Record<string, (...args: unknown[]) => unknown>>;
  const standIns = Object.keys(operations).map((name) => [
    name,
    async (...args: unknown[]) => (await loadHandlers())[name]?.(...args),
  ]);
  return Object.fromEntries(standIns);
}
