/**
 * Route handlers for timers, jobs, and runs. They scope each request to its tenant and to the target kinds its token may use, then call the
 * same operations as the socket API. An operation needs its own handler here only if its HTTP format differs.
 */

import { camelName } from "../../api/contract/json-codec.ts";
import type { ListName } from "../../api/contract/operations.ts";
import { type InputOf, type OutputOf, operations } from "../../api/contract/operations.ts";
import type { Page } from "../../api/contract/results.ts";
import { roughBytes } from "../../api/contract/rough-bytes.ts";
import type { HttpName, RouteOutput } from "../../api/contract/routes.ts";
import { pageItemsMax, type TimerAnswer, type TimerBody } from "../../api/contract/timer-schemas.ts";
import type { ServerApi } from "../../api/handlers/engine-api.ts";
import { type ImplementedName, implementations } from "../../api/handlers/handlers.ts";
import { lookupId, scopedId, type Tenant, withName } from "../../core/model/ids.ts";
import { scheduleChoices } from "../../core/options/options.ts";
import type { TimerRow } from "../../core/views/views.ts";
import type { Clock } from "../../ports.ts";
import type { Identity } from "../auth/identity.ts";
import { type Call, type Handlers, noSchedule, otherTenant } from "./call.ts";
import { fromPython, historyEvents, pythonMembers } from "./kron-python.ts";

type TimerRoute = Extract<HttpName, ImplementedName | `timer.${string}`>;

/** Pages are cut short at this size, because serializing one blocks the event loop. */
const pageBytesMax = 1024 * 1024;
/** Larger payloads are omitted from lists unless the client requests them. */
const payloadBytesMax = 4 * 1024;

/** Creates the handlers for the timer, job, and run routes. */
export function timerHandlers(api: ServerApi, clock: Clock): Handlers<TimerRoute> {
  const find = (tenant: Tenant | undefined, id: string) => api.ask("timer.get", { id: idOf(tenant, id), orNull: true });
  // Module, command, and HTTP targets run with the server's privileges and could read any tenant's data, so only a global admin may use
  // them.
  const targetsOf = (identity: Identity) => api.targets.filter((kind) => kind === "task" || isOwner(identity));
  const scheduled = async ({ timerId: id, action }: OutputOf<"timer.schedule">, isPython: boolean) => {
    const row = (await api.ask("timer.get", { id })) as TimerRow;
    return { ...answerOf(row, isPython), action } as TimerAnswer;
  };
  const define = async ({ identity, tenant, input, isPython }: Call<"timer.define">): Promise<TimerAnswer> => {
    const { id: name, ifAbsent, requestId, traceparent, tenantId, ...options } = input;
    const id = scopedId(tenantFor(tenant, input), name);
    if (scheduleChoices.filter((choice) => options[choice] !== undefined).length !== 1) throw noSchedule();
    const targets = targetsOf(identity);
    return scheduled(
      await api.ask("timer.schedule", { id, options, ifAbsent, requestId, targets, traceparent }),
      isPython,
    );
  };
  const plain = async (name: ImplementedName, { identity, tenant, input }: Call<TimerRoute>): Promise<unknown> => {
    const { id } = input as { readonly id?: string };
    const scoped = { ...input, tenant: tenant ?? undefined, id: id && idOf(tenant, id), targets: targetsOf(identity) };
    const by = "by" in operations[name].input.json.properties && startedBy(identity, input);
    return withName(await api.ask(name, { ...scoped, ...by } as InputOf<ImplementedName>));
  };
  const others = Object.keys(implementations).map((name) => [
    name,
    (call: Call<TimerRoute>) => plain(name as ImplementedName, call),
  ]);
  return {
    ...(Object.fromEntries(others) as Handlers<TimerRoute>),
    "timer.create": ({ input, ...call }) => define({ ...call, input: fromPython(input) }),
    "timer.define": define,
    async "timer.update"({ identity, tenant, input, nulls, isPython }) {
      const { id: name, requestId, tenantId, ...given } = input;
      const own = tenantFor(tenant, input);
      const removed = nulls.map(camelName).filter((member) => member !== "tenantId");
      const options = { ...Object.fromEntries(removed.map((member) => [member, null])), ...given };
      const targets = targetsOf(identity);
      const made = await api.ask("timer.update", { id: idOf(own, name), options, requestId, targets });
      return scheduled(made, isPython);
    },
    async "job.enqueue"({ tenant, input }) {
      const made = await api.ask("job.enqueue", {
        jobs: input.jobs,
        traceparent: input.traceparent,
        tenant: tenantFor(tenant, input) ?? "",
      });
      return made.map(withName) as RouteOutput<"job.enqueue">;
    },
    "selection.change": ({ identity, tenant, input }) =>
      api.ask("selection.change", { ...input, ...startedBy(identity, input), tenant: tenant ?? "" }),
    async "timer.get"({ tenant, input, isPython }) {
      const row = await find(tenant, input.id);
      return row && answerOf(row, isPython);
    },
    async "timer.list"({ tenant, input, isPython }) {
      const { limit, payloads = limit === undefined && isPython } = input;
      const write = (row: TimerRow): TimerAnswer => {
        if (payloads || roughBytes(row.timer.payload) <= payloadBytesMax) return answerOf(row, isPython);
        return { ...answerOf({ ...row, timer: { ...row.timer, payload: undefined } }, isPython), payloadOmitted: true };
      };
      const asked = { ...input, ...filterOf(tenant, input) };
      if (limit !== undefined) return pageOf(api, "timer.list", asked, limit, write);
      const pages = api.pages("timer.list", asked, { itemsMax: pageItemsMax, bytesMax: pageBytesMax, write });
      const first = (await pages.next()).value as Page<TimerAnswer>;
      return first.next === undefined ? first.items : itemsOf(first, pages);
    },
    "timer.history": ({ tenant, input: { id, limit = 100, ...range } }) =>
      pageOf(api, "timer.history", { ...range, id: idOf(tenant, id) }, limit, (entry) => entry),
    search: ({ tenant, input: { allTenants, ...query }, caller }) =>
      api.ask("search", { ...query, tenant: filterOf(tenant, { allTenants }).tenant }, caller.signal),
    "run.list"({ tenant, input }) {
      const { timerId, limit = 100, cursor } = input;
      const asked = { ...filterOf(tenant, input), cursor, timerId: timerId && idOf(tenant, timerId) };
      return pageOf(api, "run.list", asked, limit, (run) => run);
    },
    async "timer.events"({ tenant, input }) {
      const row = await find(tenant, input.id);
      if (row === null) return [];
      const finished = await api.ask("timer.history", { id: row.id, limit: pageItemsMax });
      return historyEvents(row.timer, finished, await api.ask("run.list", { timerId: row.id, limit: pageItemsMax }));
    },
    async "run.wait"({ tenant, input: { id, runId, waitMs = 0 }, caller }) {
      const late = new AbortController();
      const cancel = clock.wakeAfter(waitMs, () => late.abort());
      const signal = AbortSignal.any([caller.signal, late.signal]);
      try {
        return await api.ask("run.wait", { id: idOf(tenant, id), runId }, signal);
      } catch (error) {
        if (signal.aborted) return null;
        throw error;
      } finally {
        cancel();
      }
    },
  };
}

function answerOf(row: TimerRow, isPython: boolean): TimerAnswer {
  const { timer } = row;
  // The payload is already a top-level field, so don't repeat it in `options`.
  const options = timer.options.payload === undefined ? timer.options : { ...timer.options, payload: undefined };
  return { ...timer, options, ...(isPython && pythonMembers(row)) } as unknown as TimerAnswer;
}

/** Returns the tenant-qualified ID. A name that could reach another tenant maps to the empty ID, which matches nothing. */
function idOf(tenant: Tenant | undefined, name: string): string {
  return lookupId(tenant ?? null, name) ?? "";
}

/** Returns the tenant from the token or query, falling back to the body's. Throws if they conflict. */
function tenantFor(tenant: Tenant | undefined, body: Pick<TimerBody, "tenantId">): Tenant {
  const named = body.tenantId ?? undefined;
  if (named !== undefined && tenant !== undefined && named !== tenant) throw otherTenant();
  return tenant ?? named ?? null;
}

/** Builds the tenant and state filters for a list. */
function filterOf<State>(
  tenant: Tenant | undefined,
  { state, allTenants = true }: { readonly state?: State | undefined; readonly allTenants?: boolean | undefined },
) {
  return { tenant: tenant ?? (allTenants ? undefined : ""), state: state === undefined ? undefined : [state] };
}

/** Returns the first page of a list. Fetches one extra item to detect whether there's another page. */
async function pageOf<Name extends ListName, Sent>(
  api: ServerApi,
  name: Name,
  input: InputOf<Name>,
  limit: number,
  write: (item: OutputOf<Name>) => Sent,
): Promise<Page<Sent>> {
  const pages = api.pages(name, { ...input, limit: limit + 1 }, { itemsMax: limit, bytesMax: pageBytesMax, write });
  return (await pages.next()).value as Page<Sent>;
}

async function* itemsOf<Item>(first: Page<Item>, others: AsyncIterable<Page<Item>>): AsyncGenerator<readonly Item[]> {
  yield first.items;
  for await (const { items } of others) yield items;
}

/** Attributes a manual run to the token. A name in the request is appended, but can't replace it. */
function startedBy({ actor }: Identity, input: object): { readonly by: string } {
  const { by } = input as { readonly by?: string };
  return { by: by === undefined ? `token ${actor}` : `token ${actor} for ${by}` };
}

function isOwner({ role, tenant }: Identity): boolean {
  return role === "admin" && tenant === null;
}
