/** `kron search`, and `kron history` without a timer. Both query runs and jobs across all timers. */

import { ask } from "../../../src/api/contract/call-operation.ts";
import type { InputOf } from "../../../src/api/contract/operations.ts";
import { fillPage } from "../../../src/api/contract/search-query.ts";
import { readSearchWords } from "../../../src/core/views/search-syntax.ts";
import type { SearchItem, SearchPage } from "../../../src/core/views/views.ts";
import { tookText } from "../../../src/text/format.ts";
import { toneOf } from "../../../src/text/palette.ts";
import { type QueryResult, query } from "../../connect/connect.ts";
import { type CommandContext, type Options, readCount } from "../../context.ts";
import type { ExitCodeValue } from "../../exit-codes.ts";
import { answerList } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { type Column, printLabelled, type Table, withoutEmptyColumns } from "../../format/table.ts";
import { itemDetail, itemLines, payloadHead, scopedIdOf } from "../../format/timer-text.ts";
import {
  type DisplayZone,
  displayZone,
  historyGapsJson,
  localTime,
  noteHistoryGaps,
  notePauses,
  presentOf,
} from "../../format/times.ts";

const labelWidth = 12;

/** Prints the search results as a table, or in full with `--long` or if there is only one. */
export async function search(
  context: CommandContext,
  words: readonly string[],
  { limit, cursor, long = false }: Options<"limit" | "cursor", "long">,
): Promise<ExitCodeValue> {
  const filter = readSearchWords(words.join(" "), presentOf(context));
  const found = await findAll(context, { ...filter, limit: readCount(limit, "--limit", 100, 1, 100_000), cursor });
  const { seen, items, next, searchedToMs } = found;
  const { output } = context;
  const zone = displayZone(context);
  if (!output.options.isJson && items.length > 0 && (long || items.length === 1)) {
    for (const [at, item] of items.entries()) {
      if (at > 0) output.line("");
      printLabelled(
        output,
        itemLines(item, (ms) => localTime(ms, zone)),
        labelWidth,
      );
    }
  } else {
    const none = filter.text === undefined ? "(no results)" : `(no results for ${printable(filter.text.join(", "))})`;
    answerList(
      context,
      { runtime: seen.runtime, next, searchedToMs, ...historyGapsJson(found) },
      ["items", items],
      none,
      () => itemsTable(items, zone),
    );
  }
  if (next !== undefined && !output.options.isJson) {
    output.message(`note: there may be more results; raise --limit, or add --cursor ${next}`);
  }
  notePauses(context, seen);
  noteHistoryGaps(context, seen, found);
  return seen.report();
}

/** Prints the run history of all timers, newest first. */
export async function historyOfAll(
  context: CommandContext,
  range: Pick<InputOf<"search">, "since" | "until" | "limit">,
): Promise<ExitCodeValue> {
  const { seen, items, ...gaps } = await findAll(context, { ...range, state: ["finished"] });
  const entries = items.map(({ entry, tenant }) => ({ ...entry, tenant }));
  answerList(
    context,
    { runtime: seen.runtime, timerId: null, ...historyGapsJson(gaps) },
    ["entries", entries],
    "(no run history)",
    () => itemsTable(items, displayZone(context)),
  );
  notePauses(context, seen);
  noteHistoryGaps(context, seen, gaps);
  return seen.report();
}

function findAll(context: CommandContext, input: InputOf<"search">): Promise<QueryResult<SearchPage>> {
  return query(context, (asked) => fillPage((part) => ask(asked, "search", part), input));
}

const columns: readonly Column[] = [
  { heading: "WHEN", priority: 1 },
  { heading: "TIMER", widthMin: 24, isId: true },
  { heading: "STATE" },
  { heading: "TASK", widthMin: 8, priority: 4 },
  { heading: "DURATION", align: "right", priority: 3 },
  { heading: "RUN", isId: true, priority: 5 },
  { heading: "PAYLOAD", widthMin: 16, priority: 2 },
  { heading: "DETAIL", widthMin: 24 },
];

function itemsTable(items: readonly SearchItem[], zone: DisplayZone): Table {
  const rows = items.map((item) => {
    const state = item.outcome ?? item.state;
    const tookMs = item.entry?.durationMs;
    return [
      localTime(item.atMs, zone),
      scopedIdOf(item),
      [state, toneOf(state)] as const,
      item.task ?? "-",
      tookMs === undefined ? "-" : tookText(tookMs),
      item.runId ?? "-",
      payloadHead(item.payload) ?? "-",
      itemDetail(item) || "-",
    ];
  });
  return withoutEmptyColumns({ columns, rows });
}
