import type { OutputOptions } from "../../bin/format/output.ts";

/** Options for output that isn't a terminal: no truncation, color, or progress. Set `isJson` for JSON output. */
export const plainOutput: OutputOptions = {
  isJson: false,
  isJsonLines: false,
  depth: "none",
  messageDepth: "none",
  width: undefined,
  messageWidth: undefined,
  showsProgress: false,
  isUnicode: true,
};
