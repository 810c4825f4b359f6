/** The part of the terminal UI's data source that removes jobs. */

import type { OperationClient } from "../../src/admin/offline-client.ts";
import type { RemovalPreview } from "../../src/contract/results/removal-preview.ts";
import {
  confirmedFilter,
  describeGrowth,
  describeRemoval,
  describeSkippedRemovals,
  erasureText,
  removalChange,
  removalTitle,
  removalWarnings,
} from "../../src/contract/text/removal-text.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { userName } from "../../src/system/process/process-name.ts";
import { formatCount } from "../../src/text/format.ts";
import { sentence, sentences, shortId } from "../../src/text/prose.ts";
import { wrapText } from "../../src/text/width.ts";
import type { Action, Confirmation } from "../../src/tui/source.ts";
import { printable } from "../format/printable.ts";
import type { DisplayZone } from "../format/times.ts";
import { bulkDeadlineMs } from "./queue-source.ts";

/** Returns a confirmation that lists what would be removed. Once that's confirmed, removes it. */
export async function removeJobs(
  client: OperationClient,
  action: Extract<Action, { readonly kind: "jobs.remove" }>,
  zone: DisplayZone,
): Promise<string | Confirmation> {
  const filter = { ...action.filter, timezone: zone.name };
  const options = { deadlineMs: bulkDeadlineMs };
  if (action.confirmed !== undefined) {
    const confirmed = confirmedFilter(filter, action.confirmed);
    const refusal = describeGrowth(action.confirmed, await client.call("job.removal", confirmed, options));
    if (refusal !== undefined) throw new KronError("KRON_CONFLICT", refusal);

    const change = removalChange(confirmed);
    const result = await client.call("job.change", { ...change, by: userName() }, options);
    return printable(describeRemoval(change, action.confirmed, result));
  }

  const preview = await client.call("job.removal", filter, options);
  const { count, jobs, skippedCount, skipped } = preview;
  const reason = sentence(skipped[0]?.reason);
  if (count === 0) return printable(sentences("Nothing to remove.", reason));

  const prompt = printable(removalTitle(preview));
  const notes = [
    skippedCount > 0 && sentences(describeSkippedRemovals(preview), reason),
    ...removalWarnings(preview),
    action.caveat,
    erasureText,
  ].flatMap((note) => (note ? printable(note) : []));

  // The jobs get the rows that are left.
  const { rows, columns } = action.room;
  const heightOf = (lines: readonly string[]): number =>
    lines.flatMap((line) => wrapText(line, columns, { breaksWords: true })).length;
  let freeRows = rows - heightOf([prompt, "…and more.", ...notes]);
  const listed = jobs.map(jobLines).filter((lines) => {
    freeRows -= heightOf(lines);
    return freeRows >= 0;
  });

  const rest = listed.length < count ? [`…and ${formatCount(count - listed.length)} more.`] : [];
  return {
    prompt,
    details: [...listed.flat(), ...rest, ...notes],
    ...(listed.length < count && { textToType: String(count) }),
    action: { ...action, confirmed: preview },
  };
}

function jobLines({ id, state, isDescendant, excerpt }: RemovalPreview["jobs"][number]): string[] {
  return [`• ${shortId(id)} (${state}${isDescendant ? " descendant" : ""})`, excerpt]
    .filter(Boolean)
    .map((line) => printable(line));
}
