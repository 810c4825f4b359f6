/** `kron job count`. */

import type { OutputOf } from "../../../src/contract/operations.ts";
import { countKeys, defaultCountItems, maxCountItems } from "../../../src/contract/results/job-counts.ts";
import { callOperation } from "../../../src/ipc/call-operation.ts";
import { quote } from "../../../src/primitives/describe.ts";
import { query } from "../../connect/connect.ts";
import { type CommandContext, type Options, parseCountOption } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { type FilterFlags, parseFilterFlags } from "../../flags/filter-flags.ts";
import { printList, printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { type Table, withoutEmptyColumns } from "../../format/table.ts";

/** Prints the number of matching jobs or, with `--by`, a table of them. */
export async function jobCount(
  context: CommandContext,
  flags: FilterFlags & Options<"by" | "limit">,
): Promise<ExitCodeValue> {
  const { output } = context;
  const { filter } = parseFilterFlags(context, flags);
  const by = countKeys.find((key) => key === flags.by);
  if (flags.by !== undefined && by === undefined)
    throw new CommandError(ExitCode.USAGE, `Expected --by to be group, task, or error, got ${quote(flags.by)}`);
  if (flags.limit !== undefined && by === undefined) throw new CommandError(ExitCode.USAGE, "--limit requires --by");

  const limit =
    by && parseCountOption(flags.limit, "--limit", { fallback: defaultCountItems, min: 1, max: maxCountItems });
  const {
    provenance,
    count,
    items = [],
    omittedCount = 0,
  } = await query(context, (client) => callOperation(client, "job.count", { ...filter, by, limit }));

  const fields = { runtime: provenance.runtime, count };
  if (by === undefined) printResult(context, fields, () => output.line(String(count)));
  else
    printList(context, { ...fields, omittedCount }, ["items", items], "(no matching jobs)", () =>
      countsTable(by, items),
    );

  if (omittedCount > 0 && (!output.options.isJson || output.options.isJsonLines))
    output.message(`note: ${omittedCount} more aren't shown; raise --limit, or narrow the filter`);
  return provenance.report();
}

function countsTable(by: string, items: NonNullable<OutputOf<"job.count">["items"]>): Table {
  const columns: Table["columns"] = [
    { heading: "JOBS", align: "right" },
    { heading: by.toUpperCase(), minWidth: 24 },
    { heading: "TENANT" },
    { heading: "QUERY", isId: true },
  ];
  const rows = items.map((item) => [
    String(item.count),
    printable(item.key ?? "(none)"),
    printable(item.tenant ?? "-"),
    item.query ?? "-",
  ]);
  return withoutEmptyColumns({ columns, rows }, 2);
}
