import { reservedPrefix, scopedId, splitScopedId } from "../../core/model/ids.ts";

/** An exported `onDead` job is named after a run ID, which this log may also have given to a run of its own. */
export function importedNameOf(name: string): string {
  return name.startsWith(reservedPrefix) ? `imported:${name}` : name;
}

/** The same for an ID that has its tenant. */
export function importedIdOf(id: string): string {
  const { tenant, name } = splitScopedId(id);
  return name.startsWith(reservedPrefix) ? scopedId(tenant, importedNameOf(name)) : id;
}
