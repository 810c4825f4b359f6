/** `kron search`, and `kron timer history` without a timer. Both query runs and jobs across all timers. */

import type { InputOf } from "../../../src/contract/operations.ts";
import { fillPage } from "../../../src/contract/search-query.ts";
import { listedAtMs } from "../../../src/contract/text/history-text.ts";
import { parseSearchQuery } from "../../../src/core/views/search-syntax.ts";
import type { SearchItem, SearchPage } from "../../../src/core/views/views.ts";
import { callOperation } from "../../../src/ipc/call-operation.ts";
import { formatElapsed } from "../../../src/text/format.ts";
import { toneOf } from "../../../src/text/palette.ts";
import { type QueryResult, query } from "../../connect/connect.ts";
import { type CommandContext, type Options, parseCountOption } from "../../context.ts";
import type { ExitCodeValue } from "../../exit-codes.ts";
import { printList } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { type Column, printLabeled, type Table, withoutEmptyColumns } from "../../format/table.ts";
import { itemDetail, itemLines, payloadPreview, scopedIdOf } from "../../format/timer-text.ts";
import {
  type DisplayZone,
  displayZone,
  formatLocalTime,
  historyGapsJson,
  reportHistoryGaps,
  reportPauses,
  timeParsingContext,
} from "../../format/times.ts";

const labelWidth = 12;

/** Prints the search results as a table, or in full with `--long` or if there is only one. */
export async function search(
  context: CommandContext,
  words: readonly string[],
  { limit, cursor, long = false }: Options<"limit" | "cursor", "long">,
): Promise<ExitCodeValue> {
  const filter = parseSearchQuery(words.join(" "), timeParsingContext(context));
  const page = await findAll(context, {
    ...filter,
    limit: parseCountOption(limit, "--limit", { fallback: 100, min: 1, max: 100_000 }),
    cursor,
  });

  const { provenance, items, next, searchedToMs } = page;
  const { output } = context;
  const zone = displayZone(context);
  if (!output.options.isJson && items.length > 0 && (long || items.length === 1)) {
    for (const [at, item] of items.entries()) {
      if (at > 0) output.line("");
      printLabeled(
        output,
        itemLines(item, (ms) => formatLocalTime(ms, zone)),
        labelWidth,
      );
    }
  } else {
    const emptyMessage =
      filter.text === undefined ? "(no results)" : `(no results for ${printable(filter.text.join(", "))})`;
    printList(
      context,
      { runtime: provenance.runtime, next, searchedToMs, ...historyGapsJson(page) },
      ["items", items],
      emptyMessage,
      () => itemsTable(items, zone),
    );
  }

  if (next !== undefined && !output.options.isJson) {
    output.message(`note: there may be more results; raise --limit, or add --cursor ${next}`);
  }
  reportPauses(context, provenance);
  reportHistoryGaps(context, provenance, page);
  return provenance.report();
}

/** Prints the run history of all timers, newest first. */
export async function historyOfAll(
  context: CommandContext,
  range: Pick<InputOf<"search">, "since" | "until" | "limit" | "tenant">,
): Promise<ExitCodeValue> {
  const { provenance, items, ...gaps } = await findAll(context, { ...range, state: ["finished"] });
  const entries = items.map(({ entry, tenant }) => ({ ...entry, tenant }));

  printList(
    context,
    { runtime: provenance.runtime, timerId: null, ...historyGapsJson(gaps) },
    ["entries", entries],
    "(no run history)",
    () => itemsTable(items, displayZone(context)),
  );

  reportPauses(context, provenance);
  reportHistoryGaps(context, provenance, gaps);
  return provenance.report();
}

function findAll(context: CommandContext, input: InputOf<"search">): Promise<QueryResult<SearchPage>> {
  return query(context, (client) => fillPage((part) => callOperation(client, "search", part), input));
}

const columns: readonly Column[] = [
  { heading: "WHEN", priority: 1 },
  { heading: "ID", minWidth: 24, isId: true },
  { heading: "STATE" },
  { heading: "TASK", minWidth: 8, priority: 4 },
  { heading: "DURATION", align: "right", priority: 3 },
  { heading: "RUN", isId: true, priority: 5 },
  { heading: "PAYLOAD", minWidth: 16, priority: 2 },
  { heading: "DETAIL", minWidth: 24 },
];

function itemsTable(items: readonly SearchItem[], zone: DisplayZone): Table {
  const rows = items.map((item) => {
    const state = item.outcome ?? item.state;
    const durationMs = item.entry?.durationMs;
    return [
      formatLocalTime(listedAtMs(item), zone),
      scopedIdOf(item),
      [state, toneOf(state)] as const,
      item.task ?? "-",
      durationMs === undefined ? "-" : formatElapsed(durationMs),
      item.runId ?? "-",
      payloadPreview(item.payload) ?? "-",
      itemDetail(item, (ms) => formatLocalTime(ms, zone)) || "-",
    ];
  });
  return withoutEmptyColumns({ columns, rows });
}
