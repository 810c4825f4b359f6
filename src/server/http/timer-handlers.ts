/** Handlers of timers, and of all operations on one timer or run. */

import type { Page, ServedTimer } from "../../api/api-views.ts";
import type { ServerApi } from "../../api/engine-api.ts";
import type { OneOperation, RunKey, Scheduled, ScheduleTerms, TimersQuery } from "../../api/engine-timer-api.ts";
import { camelName } from "../../api/json-form.ts";
import { type HttpName, routes } from "../../api/routes.ts";
import { pageItemsMax, type TimerAnswer, type TimerBody } from "../../api/timer-forms.ts";
import { KronError } from "../../core/errors.ts";
import { scheduleChoices } from "../../core/options/options.ts";
import { ownTargets, targetChoices, targetOptionNames } from "../../core/options/target-options.ts";
import { redactedPlaces } from "../../core/redact.ts";
import type { Tenant, TenantName } from "../../core/tenant.ts";
import type { Identity } from "../auth/identity.ts";
import type { Call, Handlers } from "./call.ts";
import { historyEvents, optionsOf, optionsOfTimer, viewTimer } from "./kron-01.ts";
import { noSchedule, otherTenant } from "./refusal.ts";

/** The number of occurrences in the history for Kron 0.1. */
const historyOccurrences = 1_000;

/** Creates the handlers. */
export function timerHandlers(api: ServerApi): Handlers<TimerRoute | OneOperation> {
  const askOne = async (operation: OneOperation, call: Call<OneOperation>): Promise<unknown> => {
    const { id, runId, ...input } = call.input as OneInput;
    const { identity, tenant } = call;
    const ask = (key: TenantName | RunKey) => api.ask(operation, key, input);
    if (id === undefined) return ask({ tenant, runId: runId ?? "" });
    const key = keyOf(id, tenant);
    // With a payload, the caller decides what is executed, as with the definition.
    const found = input.payload === undefined ? undefined : await api.timer(key);
    if (found !== undefined) checkTarget(identity, { ...optionsOfTimer(found) });
    return ask(key);
  };
  const plain = Object.keys(routes).map((name) => {
    return [name, (call: Call<OneOperation>) => askOne(name as OneOperation, call)] as const;
  });
  return {
    ...(Object.fromEntries(plain) as Handlers<OneOperation>),
    async "timer.create"({ identity, tenant, input: { name, ...body } }) {
      // Clients of Kron 0.1 always send a time zone, but only cron can use it.
      const { timezone: _, ...others } = body;
      return define(api, identity, keyOf(name, tenant, body), body.cron === undefined ? others : body);
    },
    "timer.define": async ({ identity, tenant, input: { id, ifAbsent, requestId, ...body } }) =>
      define(api, identity, keyOf(id, tenant, body), body, { ifAbsent, requestId }),
    async "timer.update"({ identity, tenant, input: { id, ...body }, nulls }) {
      const key = keyOf(id, tenant, body);
      const given = optionsOf(body);
      const optionsWith = (found: ServedTimer | undefined): object => {
        const options = patchedOptions(changeable(found, key, given), given, nulls.map(camelName));
        checkTarget(identity, options);
        return options;
      };
      // A change of other options does not ask for a run.
      return viewScheduled(await api.change(key, optionsWith, { isDeclared: !hasSchedule(given) }));
    },
    async "job.enqueue"({ tenant, input }) {
      const made = await api.enqueue(tenantFor(tenant, input), input.jobs.map(optionsOf));
      return made.map(({ timerId, action }) => ({ id: timerId, change: action === "created" ? action : "unchanged" }));
    },
    async "timer.list"({ tenant, input, isPython }) {
      const { phase: state, limit, payloads = limit === undefined && isPython } = input;
      const query: TimersQuery = { ...input, tenant, state, payloads, limit: limit ?? pageItemsMax };
      const { items, next } = await api.timers(query);
      const first = { items: items.map(viewTimer), next };
      if (limit !== undefined) return first;
      return next === undefined ? first.items : allTimers(api, query, first);
    },
    async "timer.get"({ tenant, input }) {
      const found = await api.timer(keyOf(input.id, tenant));
      return found && viewTimer(found);
    },
    async "timer.events"({ tenant, input }) {
      const key = keyOf(input.id, tenant);
      const found = await api.timer(key);
      if (found === undefined) return [];
      const items = await gather(historyOccurrences, (limit, before) => api.history(key, { limit, before }));
      const live = await gather(pageItemsMax, (limit, cursor) => api.runs({ ...key, limit, cursor }));
      return historyEvents(found, items, live);
    },
    "timer.history": ({ tenant, input: { id, limit = 100, cursor: before } }) =>
      api.history(keyOf(id, tenant), { limit, before }),
  };
}

type TimerRoute = Exclude<Extract<HttpName, `timer.${string}` | `job.${string}`>, OneOperation>;

interface OneInput {
  readonly id?: string;
  readonly runId?: string;
  readonly payload?: unknown;
}

function keyOf(name: string, tenant: Tenant | undefined, body: TimerBody = {}): TenantName {
  return { tenant: tenantFor(tenant, body), name };
}

/** The tenant of the token or query. The body may repeat it, or name one if they do not. */
function tenantFor(tenant: Tenant | undefined, body: Pick<TimerBody, "tenantId">): Tenant {
  const named = body.tenantId ?? undefined;
  if (named !== undefined && tenant !== undefined && named !== tenant) throw otherTenant();
  return tenant ?? named ?? null;
}

async function define(
  api: ServerApi,
  identity: Identity,
  key: TenantName,
  body: TimerBody,
  terms?: ScheduleTerms,
): Promise<TimerAnswer> {
  const options = optionsOf(body);
  if (scheduleChoices.filter((name) => options[name] !== undefined).length !== 1) throw noSchedule();
  checkTarget(identity, options);
  return viewScheduled(await api.schedule(key, options, terms));
}

function viewScheduled({ timer, change }: Scheduled): TimerAnswer {
  return { ...viewTimer(timer), change };
}

/** The timer to change. If it has ended, `given` must have a schedule; the old one would be due at once. */
function changeable(found: ServedTimer | undefined, key: TenantName, given: Options): ServedTimer {
  if (found === undefined) {
    throw new KronError("KRON_TIMER_NOT_FOUND", `Expected a timer named "${key.name}", found none`);
  }
  const { state } = found;
  const hasEnded = state === "cancelled" || state === "completed" || state === "dead" || state === "missed";
  if (!hasEnded || hasSchedule(given)) return found;
  throw new KronError("KRON_TIMER_STATE", `Timer "${key.name}" is ${state}, so it needs a new schedule`, {
    hint: "Add a schedule, or replace the timer with PUT",
  });
}

function hasSchedule(options: Options): boolean {
  return scheduleChoices.some((name) => options[name] !== undefined);
}

/** The first `count` items of a list, read page by page. */
async function gather<Item>(
  count: number,
  pageAt: (limit: number, cursor: string | undefined) => Promise<Page<Item>>,
): Promise<Item[]> {
  const items: Item[] = [];
  let cursor: string | undefined;
  do {
    const page = await pageAt(count - items.length, cursor);
    items.push(...page.items);
    cursor = page.next;
  } while (cursor !== undefined && items.length < count);
  return items;
}

/** All pages from `page` on. */
async function* allTimers(
  api: ServerApi,
  query: TimersQuery,
  page: Page<TimerAnswer>,
): AsyncGenerator<readonly TimerAnswer[]> {
  yield page.items;
  for (let cursor = page.next; cursor !== undefined; ) {
    const { items, next } = await api.timers({ ...query, cursor });
    yield items.map(viewTimer);
    cursor = next;
  }
}

type Options = Readonly<Record<string, unknown>>;

const scheduleNames = [...scheduleChoices, "timezone", "dst", "dayMatch"];

/**
 * The options of `timer` with those `given`, and without those `removed`. Another schedule or target replaces the old one completely.
 * Throws `KRON_OPTION_INVALID` if the options have secrets, which the server does not return.
 */
function patchedOptions(timer: ServedTimer, given: Options, removed: readonly string[]): Options {
  const isGiven = (name: string): boolean => given[name] !== undefined;
  const dropped = new Set([
    ...(scheduleChoices.some(isGiven) ? scheduleNames : []),
    ...(targetChoices.some(isGiven) ? targetOptionNames : []),
    ...removed,
  ]);
  if (!targetChoices.some(isGiven)) refuseRedacted(timer);
  const before: Options = { ...optionsOfTimer(timer), ...(timer.payload !== undefined && { payload: timer.payload }) };
  const kept = Object.entries(before).filter(([name]) => !dropped.has(name));
  const options = { ...Object.fromEntries(kept), ...given };
  const { retry } = given;
  // The number of attempts and the delays between them can be changed separately.
  return typeof retry === "object" ? { ...options, retry: { ...(before.retry as object), ...retry } } : options;
}

function refuseRedacted({ definition }: ServedTimer): void {
  const places = redactedPlaces(definition.target);
  if (places.length === 0) return;
  throw new KronError("KRON_OPTION_INVALID", `Expected the whole ${definition.target.kind}, as it holds secrets`, {
    hint: "The server does not return secrets, so send the whole target again",
    details: { places },
  });
}

/**
 * Throws `KRON_FORBIDDEN` if `options` have a target that `identity` may not use. Tasks have the rights of their worker. Modules, commands
 * and requests have those of the server, which can read the data of all tenants, so they need an admin without a tenant.
 */
function checkTarget({ role, tenant }: Identity, options: Readonly<Record<string, unknown>>): void {
  const named = ownTargets.find((name) => options[name] !== undefined);
  if (named === undefined || (role === "admin" && tenant === null)) return;
  throw new KronError("KRON_FORBIDDEN", `Expected a token of an admin without a tenant for a ${named} on the server`, {
    hint: "Name a task, which a worker executes",
    details: { requiredRole: "admin" },
  });
}
