/**
 * The decisions of recovery, as three tables. Each has exactly one row for every combination of its facts; `any` stands for all values.
 * docs/internals/journal-format.md has the same tables and explains their words, and a test compares them.
 *
 * A start, `kron doctor`, `kron journal repair`, backups and the nodes of a cluster all read by these tables, so they agree. The rule behind
 * them: damage in what is not needed is skipped and reported. Damage in what is needed is refused, and nothing is changed.
 *
 * The form is that of the table of recovery cases in TigerBeetle's journal.
 */

type Facts = Readonly<Record<string, readonly string[]>>;

/** The values of each fact, and rows of facts with their decision. */
export interface DecisionTable<Of extends Facts, Decision extends string> {
  readonly facts: Of;
  readonly rows: readonly (readonly [{ readonly [Name in keyof Of]: Of[Name][number] | "any" }, Decision])[];
}

/** One value for each fact of a table. */
export type FactsOf<Table extends { readonly facts: Facts }> = {
  readonly [Name in keyof Table["facts"]]: Table["facts"][Name][number];
};

function table<const Of extends Facts, const Decision extends string>(
  facts: Of,
  rows: DecisionTable<NoInfer<Of>, Decision>["rows"],
): DecisionTable<Of, Decision> {
  return { facts, rows };
}

/**
 * Where the state comes from. `newest` is the newest snapshot. `older` is the older snapshot
 * with the journal after it, and `journal` is the journal from entry 1: they give `all` entries, a `part` up to some damage, or `none`.
 */
export const sourceTable = table(
  {
    newest: ["whole", "damaged", "foreign", "missing"],
    older: ["all", "part", "none"],
    journal: ["all", "part", "none"],
  },
  [
    [{ newest: "whole", older: "any", journal: "any" }, "newest"],
    [{ newest: "damaged", older: "all", journal: "any" }, "older"],
    [{ newest: "damaged", older: "part", journal: "any" }, "older"],
    [{ newest: "damaged", older: "none", journal: "all" }, "journal"],
    [{ newest: "damaged", older: "none", journal: "part" }, "journal"],
    [{ newest: "damaged", older: "none", journal: "none" }, "refuse"],
    [{ newest: "foreign", older: "any", journal: "all" }, "journal"],
    [{ newest: "foreign", older: "any", journal: "part" }, "journal"],
    [{ newest: "foreign", older: "any", journal: "none" }, "refuse"],
    [{ newest: "missing", older: "all", journal: "any" }, "older"],
    [{ newest: "missing", older: "part", journal: "any" }, "older"],
    [{ newest: "missing", older: "none", journal: "any" }, "journal"],
  ],
);

/**
 * What to do at a bad place in a segment. `bad` is the segment's `head`; the `body` of an entry whose header is good; other `bytes` of a
 * frame; a `gap` before the first frame; or the `order` of a good frame. `next` says whether the next entry is in the `snapshot`.
 */
export const frameTable = table({ bad: ["head", "body", "bytes", "gap", "order"], next: ["snapshot", "needed"] }, [
  [{ bad: "head", next: "any" }, "find-salt"],
  [{ bad: "body", next: "snapshot" }, "skip-frame"],
  [{ bad: "body", next: "needed" }, "stop"],
  [{ bad: "bytes", next: "snapshot" }, "find-frame"],
  [{ bad: "bytes", next: "needed" }, "stop"],
  [{ bad: "gap", next: "snapshot" }, "find-frame"],
  [{ bad: "gap", next: "needed" }, "stop"],
  [{ bad: "order", next: "any" }, "stop"],
]);

/**
 * What the end of a reading means. `synced` says what is known to be on the disk: `more` than was read and is in the snapshot, the `same`
 * by the sidecar, or it is `unknown`. `reach` says whether the good entries reach the snapshot. `rest` is what follows them: `zeros`, or
 * bad bytes in the `active` or in a `sealed` segment.
 */
export const endTable = table(
  { synced: ["more", "same", "unknown"], reach: ["snapshot", "short"], rest: ["zeros", "active", "sealed"] },
  [
    [{ synced: "more", reach: "any", rest: "any" }, "refuse"],
    [{ synced: "same", reach: "snapshot", rest: "zeros" }, "continue"],
    [{ synced: "same", reach: "snapshot", rest: "active" }, "cut"],
    [{ synced: "same", reach: "snapshot", rest: "sealed" }, "skip"],
    [{ synced: "same", reach: "short", rest: "any" }, "skip"],
    [{ synced: "unknown", reach: "snapshot", rest: "zeros" }, "continue"],
    [{ synced: "unknown", reach: "snapshot", rest: "active" }, "cut"],
    [{ synced: "unknown", reach: "snapshot", rest: "sealed" }, "refuse"],
    [{ synced: "unknown", reach: "short", rest: "any" }, "refuse"],
  ],
);

/**
 * The decision for `facts`. Some facts take time to find out, so they may be left out: the result is then undefined if the decision
 * depends on them.
 */
export function decide<Of extends Facts, Decision extends string>(
  { rows }: DecisionTable<Of, Decision>,
  facts: Partial<FactsOf<{ facts: Of }>>,
): Decision | undefined {
  const known = Object.entries(facts);
  const fitting = rows.filter(([row]) => known.every(([name, value]) => row[name] === "any" || row[name] === value));
  const [decision, other] = new Set(fitting.map(([, one]) => one));
  return other === undefined ? decision : undefined;
}
