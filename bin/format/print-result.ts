/** Prints the result of a command: as text, or as JSON that begins with the same fields for all commands. */

import { type CommandContext, jsonVersion } from "../context.ts";
import { printTable, type Table } from "./table.ts";

/** Prints `facts` as JSON if that was requested, otherwise calls `print`. */
export function answer(context: CommandContext, facts: object, print: () => void): void {
  const { output } = context;
  if (output.options.isJson) output.json({ ...jsonHeader(context), ...facts });
  else print();
}

/** The same for a list, which comes after `facts` under the name `field`. As text it is a table, or `none` if it is empty. */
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
