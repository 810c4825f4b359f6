/**
 * Recovery decisions, as three tables. Every combination of facts matches exactly one row, and `any` is a wildcard.
 * docs/internals/journal-format.md has the same tables and defines their terms, and a test keeps the two in sync.
 *
 * Startup, `kron doctor`, `kron journal repair`, backups, and cluster nodes all use these tables, so they always agree.
 * The rule is that damage to data we don't need is skipped and reported, while damage to data we do need is an error
 * and leaves the files untouched.
 *
 * Modeled on the table of recovery cases in TigerBeetle's journal.
 */

type Facts = Readonly<Record<string, readonly string[]>>;

/** The possible values of each fact, and rows that map facts to a decision. */
export interface DecisionTable<TableFacts extends Facts, Decision extends string> {
  readonly facts: TableFacts;
  readonly rows: readonly (readonly [
    { readonly [Name in keyof TableFacts]: TableFacts[Name][number] | "any" },
    Decision,
  ])[];
}

/** One value for each of a table's facts. */
export type FactsOf<Table extends { readonly facts: Facts }> = {
  readonly [Name in keyof Table["facts"]]: Table["facts"][Name][number];
};

function table<const TableFacts extends Facts, const Decision extends string>(
  facts: TableFacts,
  rows: DecisionTable<NoInfer<TableFacts>, Decision>["rows"],
): DecisionTable<TableFacts, Decision> {
  return { facts, rows };
}

/**
 * Chooses where to restore the state from. `newest` is the condition of the newest snapshot. `older` is the previous
 * snapshot plus the journal after it, and `journal` is the journal alone, from entry 1. Each of those two provides
 * `all` entries, the `part` before some damage, or `none`.
 */
export const sourceTable = table(
  {
    newest: ["intact", "damaged", "foreign", "missing"],
    older: ["all", "part", "none"],
    journal: ["all", "part", "none"],
  },
  [
    [{ newest: "intact", older: "any", journal: "any" }, "newest"],
    [{ newest: "damaged", older: "all", journal: "any" }, "older"],
    [{ newest: "damaged", older: "part", journal: "any" }, "older"],
    [{ newest: "damaged", older: "none", journal: "all" }, "journal"],
    [{ newest: "damaged", older: "none", journal: "part" }, "journal"],
    [{ newest: "damaged", older: "none", journal: "none" }, "fail"],
    [{ newest: "foreign", older: "any", journal: "all" }, "journal"],
    [{ newest: "foreign", older: "any", journal: "part" }, "journal"],
    [{ newest: "foreign", older: "any", journal: "none" }, "fail"],
    [{ newest: "missing", older: "all", journal: "any" }, "older"],
    [{ newest: "missing", older: "part", journal: "any" }, "older"],
    [{ newest: "missing", older: "none", journal: "any" }, "journal"],
  ],
);

/**
 * Chooses how to handle a fault within a segment. `bad` is what's wrong: the segment header (`header`), the `body` of
 * an entry with a valid header, any other `bytes` of a frame, a `gap` before the first frame, or a valid frame that's
 * out of `order`. `next` is whether the next entry is covered by the `snapshot` or still `needed`.
 */
export const frameTable = table({ bad: ["header", "body", "bytes", "gap", "order"], next: ["snapshot", "needed"] }, [
  [{ bad: "header", next: "any" }, "find-salt"],
  [{ bad: "body", next: "snapshot" }, "skip-frame"],
  [{ bad: "body", next: "needed" }, "stop"],
  [{ bad: "bytes", next: "snapshot" }, "find-frame"],
  [{ bad: "bytes", next: "needed" }, "stop"],
  [{ bad: "gap", next: "snapshot" }, "find-frame"],
  [{ bad: "gap", next: "needed" }, "stop"],
  [{ bad: "order", next: "any" }, "stop"],
]);

/**
 * Classifies the end of a scan.
 *
 * - `synced` compares what's known to have been synced with what the scan and the snapshot cover: `more`, the `same`
 *   according to the sync marker, or `unknown`.
 * - `coverage` is whether the valid entries reach the `snapshot` or fall `short` of it.
 * - `tail` is what follows them: `zeros`, or invalid bytes in the `active` segment or a `sealed` one.
 */
export const endTable = table(
  { synced: ["more", "same", "unknown"], coverage: ["snapshot", "short"], tail: ["zeros", "active", "sealed"] },
  [
    [{ synced: "more", coverage: "any", tail: "any" }, "fail"],
    [{ synced: "same", coverage: "snapshot", tail: "zeros" }, "continue"],
    [{ synced: "same", coverage: "snapshot", tail: "active" }, "truncate"],
    [{ synced: "same", coverage: "snapshot", tail: "sealed" }, "skip"],
    [{ synced: "same", coverage: "short", tail: "any" }, "skip"],
    [{ synced: "unknown", coverage: "snapshot", tail: "zeros" }, "continue"],
    [{ synced: "unknown", coverage: "snapshot", tail: "active" }, "truncate"],
    [{ synced: "unknown", coverage: "snapshot", tail: "sealed" }, "fail"],
    [{ synced: "unknown", coverage: "short", tail: "any" }, "fail"],
  ],
);

/**
 * Looks up the decision for `facts`. Facts that are expensive to determine can be omitted, in which case the result is
 * undefined if it depends on them.
 */
export function decide<TableFacts extends Facts, Decision extends string>(
  { rows }: DecisionTable<TableFacts, Decision>,
  facts: Partial<FactsOf<{ facts: TableFacts }>>,
): Decision | undefined {
  const knownFacts = Object.entries(facts);
  const matching = rows.filter(([row]) =>
    knownFacts.every(([name, value]) => row[name] === "any" || row[name] === value),
  );

  const [decision, conflicting] = new Set(matching.map(([, rowDecision]) => rowDecision));
  return conflicting === undefined ? decision : undefined;
}
