/** Two of a run's fields had other names until format 7. They identify themselves, so nothing stored has to be rewritten. */

import type { Run } from "../model/runs/run.ts";
import { hasOldRule } from "./rules.ts";

type Names = Readonly<Record<string, string>>;

const currentNames: Names = { cursor: "ledger", lastCursorSave: "lastSave" };
const olderNames: Names = { ledger: "cursor", lastSave: "lastCursorSave" };

/** Gives a stored run's metadata, or a history row's detail, its current field names. */
export function withCurrentNames<Fields extends object>(fields: Fields): Fields {
  return "cursor" in fields || "lastCursorSave" in fields ? rename(fields, currentNames) : fields;
}

/** Returns the run to put in a snapshot or digest. One that's still in an old format must suit that format's release. */
export function asStoredIn(state: { readonly format: number }, run: Run): Run {
  if (run.metadata === undefined || !hasOldRule(state, "ledgerIsNamedCursor")) return run;
  return { ...run, metadata: rename(run.metadata, olderNames) };
}

/** Keeps the fields' order, which a snapshot's bytes depend on. */
function rename<Fields extends object>(fields: Fields, names: Names): Fields {
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [names[name] ?? name, value])) as Fields;
}
