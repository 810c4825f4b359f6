import { lookupId, parseName } from "../../src/core/model/ids.ts";

/** Returns the stored ID of a job or timer. Without `--tenant`, the name may include its own, as it does in lists. */
export function idOf(name: string, tenant: string | undefined): string {
  return tenant === undefined ? name : (lookupId(parseName(tenant), name) ?? "");
}
