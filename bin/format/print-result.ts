/** Prints a command's result as text, or as JSON with a standard header. */

import { type CommandContext, jsonVersion } from "../context.ts";
import { printTable, type Table } from "./table.ts";

/** Prints `facts` as JSON with `--json` or `--jsonl`, and calls `print` otherwise. */
export function answer(context: CommandContext, facts: object, print: () => void): void {
  const { output } = context;
  if (output.options.isJson) output.json({ ...jsonHeader(context), ...facts });
  else print();
}

/**
 * Like `answer`, for a list. In JSON, the items follow `facts` under the key `field`. As text, they're a table, or `none` if there are no
 * items.
 */
export function answerList(
  context: CommandContext,
  facts: object,
  [field, items]: readonly [field: string, items: readonly object[]],
  none: string,
  table: () => Table,
): void {
  const { output } = context;
  if (output.options.isJson) output.jsonList({ ...jsonHeader(context), ...facts }, field, items);
  else if (items.length === 0) output.line(none);
  else printTable(output, table());
}

/** The fields that every command's JSON starts with. */
export function jsonHeader({ name, dataDir, store }: CommandContext) {
  return { version: jsonVersion, command: name, dataDir: store === undefined ? dataDir : null };
}
