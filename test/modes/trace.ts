/** A script is application code that notes what it sees. Those notes are its trace, which no mode may change. */

import type { Callers, Connection } from "./routes.ts";
import { startsByTenant } from "./tasks.ts";

export interface ScriptContext extends Callers {
  /** The numbers of the orders that have started so far. */
  readonly starts: readonly number[];
  /** Adds a value to the trace. For a promise, that's its result or its `KronError`'s code. */
  note(label: string, value: unknown): Promise<void>;
}

export type Script = (context: ScriptContext) => Promise<void>;

export interface Note {
  readonly label: string;
  readonly value: unknown;
}

/** Earlier times come from the clock, so they aren't compared. */
const fixedTimesFromMs = Date.UTC(2090, 0);
/** These say where or by whom something was done. */
const volatileFields = new Set(["runId", "stack", "worker", "by", "changes"]);
/** Tenants share a queue's limit, so another script may have the slot. */
const sharedLimitText = "; concurrency limit of 1 across all processes (set in code)";
let tenantCount = 0;

/** Returns a time that never comes, and that's compared exactly. */
export function futureDate(day = 1): Date {
  return new Date(fixedTimesFromMs + day * 86_400_000);
}

/** Runs a script as a new tenant, so that scripts can share a deployment. */
export async function recordTrace(connection: Connection, script: Script): Promise<Note[]> {
  const tenant = `tenant-${tenantCount++}`;
  const starts: number[] = [];
  startsByTenant.set(tenant, starts);

  const trace: Note[] = [];
  const note = async (label: string, value: unknown): Promise<void> => {
    trace.push({ label, value: normalize(await Promise.resolve(value).catch(toRejection), tenant) });
  };

  const callers = connection.callersOf(tenant);
  await script({ ...callers, starts, note }).finally(callers.close);
  return trace;
}

function toRejection(error: Error & { readonly code?: string }): unknown {
  if (error.name !== "KronError") throw error;
  return { rejected: error.code };
}

/** Masks what differs between any two runs: the tenant, generated IDs, and readings of the clock. */
function normalize(value: unknown, tenant: string, field = ""): unknown {
  if (typeof value === "number")
    return /(At|^at|since|until|duration)Ms$/.test(field) && value < fixedTimesFromMs ? "<time>" : value;
  if (typeof value === "string") {
    const own = field === "delayedBy" ? value.replace(sharedLimitText, "").replace(/ until 20[0-8]\S+Z/g, "") : value;
    return own
      .replaceAll(tenant, "<tenant>")
      .replace(/:[\w-]{16}(?![\w-])|\.[\da-f]{12}(?=:)|@run_\w+/g, "<generated>");
  }
  if (typeof value !== "object" || value === null || value instanceof Date || value instanceof Uint8Array) return value;
  if (Array.isArray(value) && field === "delays")
    return normalize(
      value.filter(({ scope }) => scope !== "global"),
      tenant,
    );
  if (Array.isArray(value)) return value.map((item) => normalize(item, tenant));

  const fields = Object.entries(value).filter(([name, item]) => item !== undefined && !volatileFields.has(name));
  return Object.fromEntries(fields.map(([name, item]) => [name, normalize(item, tenant, name)]));
}
