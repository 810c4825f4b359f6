/** Makes a context look like a plain object, and catches a handler that mistakes it for a payload or a BullMQ job. */

import { optionError } from "../core/options/option-parser.ts";
import { describe } from "../primitives/describe.ts";
import type { RunContext } from "./run-context.ts";

/**
 * Wraps the context so that it behaves like a plain object: spreading copies every property, and middleware can assign
 * properties. A real plain object would need an `AbortSignal` for every attempt, which costs more than the rest of the
 * run.
 */
export function asRunContext(context: RunContext): RunContext {
  return new Proxy(context, plainObjectTraps);
}

const plainObjectTraps: ProxyHandler<RunContext> = {
  get(context, name) {
    if (typeof name === "string" && !(name in context)) checkUnknownProperty(name, context);
    return Reflect.get(context, name) as unknown;
  },
  set: (_, name, value, receiver: object) => setOwn(receiver, name, value),
  ownKeys: (context) => Reflect.ownKeys(withOwnProperties(context)),
  getOwnPropertyDescriptor: (context, name) =>
    Reflect.getOwnPropertyDescriptor(Object.hasOwn(context, name) ? context : withOwnProperties(context), name),
  preventExtensions: (context) => Reflect.preventExtensions(withOwnProperties(context)),
};

/** Turns the getters that `context` inherits into its own properties. */
export function withOwnProperties(context: RunContext): RunContext {
  for (const [name, { get }] of Object.entries(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(context)))) {
    if (get !== undefined && !Object.hasOwn(context, name)) setOwn(context, name, get.call(context));
  }
  return context;
}

function setOwn(object: object, name: string | symbol, value: unknown): boolean {
  return Reflect.defineProperty(object, name, { value, writable: true, enumerable: true, configurable: true });
}

/** Maps the members of BullMQ's `Job`, and the times in Kron's own views, to their equivalents in the context. */
const equivalents = new Map([
  ["data", "payload"],
  ["id", "jobId"],
  ["queueName", "queue"],
  ["attemptsMade", "attempt, which starts at 1"],
  ["updateProgress", "progress, which takes a number from 0 to 1"],
  ["updateData", "saveCursor"],
  ["getChildrenValues", "dependencies"],
  ["moveToDelayed", "to throw a SnoozeError"],
  ["scheduledAtMs", "scheduledAt, which is a Date"],
  ["dueAtMs", "dueAt, which is a Date"],
  ["startedAtMs", "startedAt, which is a Date"],
]);

/**
 * Throws if reading an unknown property looks like a mistake. Kron for Python passes its workers only the payload, and
 * BullMQ passes a job, so a ported handler would otherwise silently get `undefined`.
 */
function checkUnknownProperty(name: string, context: RunContext): void {
  const { payload } = context;
  if (typeof payload === "object" && payload !== null && Object.hasOwn(payload, name)) {
    const message = `${describe(name)} is a property of the payload, not of the handler's context`;
    throw optionError(name, message, `Use async ({ payload }) => { … payload.${name} … }`);
  }

  const camelCaseName = name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());
  const intended = camelCaseName in context ? camelCaseName : equivalents.get(name);
  if (intended === undefined) return;
  throw optionError(name, `The handler's context has no property ${describe(name)}. Did you mean ${intended}?`);
}
