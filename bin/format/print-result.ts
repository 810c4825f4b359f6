/** Prints a command's result as text, or as JSON with a standard header. */

import { type CommandContext, jsonVersion } from "../context.ts";
import { printTable, type Table } from "./table.ts";

/** Prints `fields` as JSON with `--json` or `--jsonl`, and calls `printText` otherwise. */
export function printResult(context: CommandContext, fields: object, printText: () => void): void {
  const { output } = context;
  if (output.options.isJson) output.json({ ...jsonHeader(context), ...fields });
  else printText();
}

/**
 * Like `printResult`, for a list. In JSON, the items follow `fields` under the key `field`. As text, they're a table,
 * or `emptyMessage` if there are no items.
 */
export function printList(
  context: CommandContext,
  fields: object,
  [field, items]: readonly [field: string, items: readonly object[]],
  emptyMessage: string,
  table: () => Table,
): void {
  const { output } = context;
  if (output.options.isJson) output.jsonList({ ...jsonHeader(context), ...fields }, field, items);
  else if (items.length === 0) output.line(emptyMessage);
  else printTable(output, table());
}

/** The standard header of a command's JSON output. */
export function jsonHeader({ name, dataDir, store }: CommandContext) {
  return { version: jsonVersion, command: name, dataDir: store === undefined ? dataDir : null };
}
