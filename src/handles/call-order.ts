/** What `Kron` and `Client` tell their `AdmissionQueue` about a call. */

import { decodeTenant, decodeTenantScope, lookupId, tenantOf, timerIdOfJob } from "../core/model/ids.ts";
import type { ParsedDependsOn } from "../core/options/depends-on.ts";
import type { Scope } from "../primitives/admission-queue.ts";

/** The input fields that narrow down what an operation changes. */
interface Selection {
  readonly id?: string | undefined;
  readonly ids?: readonly string[] | undefined;
  readonly queue?: string | undefined;
  /** The empty string selects the timers that have no tenant. */
  readonly tenant?: string | undefined;
}

/** Returns the scope of a change with this input. One that selects nothing in particular conflicts with every other. */
export function scopeOf(input: object): Scope {
  const { id, ids, queue, tenant } = input as Selection;
  if (id !== undefined) return { keys: [timerIdOfJob(id) ?? id], tenant: tenantOf(id) };

  const keys = ids?.flatMap((name) => lookupId(decodeTenant(tenant), timerIdOfJob(name) ?? name) ?? []);
  return { keys: keys && [...new Set(keys)], queue, tenant: decodeTenantScope(tenant) };
}

/**
 * Returns the scoped IDs that a job depends on. Its `enqueue` must not overtake the calls that create or change those.
 */
export function dependencyKeysOf({
  id,
  dependsOn,
}: {
  readonly id: string;
  readonly dependsOn?: ParsedDependsOn | undefined;
}): readonly string[] {
  return dependsOn?.jobs.flatMap((name) => lookupId(tenantOf(id), name) ?? []) ?? [];
}
