/** The error code reference, from `ERROR_CODES` and its docstrings. */

import { exitCodeOf } from "../../bin/exit-codes.ts";
import { ERROR_CODES } from "../../src/primitives/error-codes.ts";
import { KronError, type KronErrorCode } from "../../src/primitives/errors.ts";
import { blocks, sentence } from "./markdown.ts";
import { propertyDocs } from "./source.ts";

/** Renders the page. */
export function errorsPage(): string {
  const docs = propertyDocs("ERROR_CODES");
  return blocks(
    "# Error codes",
    "Every [`KronError`](api/errors.md#kronerror) has one of these codes. See [Errors](conventions.md#errors) for how to handle them.",
    ...Object.entries(ERROR_CODES).flatMap(([name, summary]) => [
      `## ${name}`,
      `${sentence(summary)} Exit code ${exitCodeOf(new KronError(name as KronErrorCode, summary))}.`,
      docs.get(name) ?? "",
    ]),
  );
}
