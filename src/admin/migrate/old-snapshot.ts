/**
 * Identifies a snapshot from before format 3. There are four layouts, because format 1 changed without a new number:
 *
 *     unnumbered   The metadata starts with a number. Each item's history is in the snapshot, under its reference.
 *     early-1      History is in blocks, but there are no queues or groups, and a row's flags are among its bits.
 *     1            The rows of format 3, with payloads and failed attempts inline.
 *     2            Differs from format 3 only in its streaks and tombstones, and can still have history from format 1.
 */

import { unpackValue } from "../../journal/format/codec.ts";
import type { SnapshotBackend } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { ByteReader } from "../../snapshot/codec/byte-codec.ts";
import { keyRangeOf, metaKey } from "../../snapshot/codec/keys.ts";
import type { SnapshotMeta } from "../../snapshot/codec/meta.ts";

export type Layout = "unnumbered" | "early-1" | "1" | "2";

/** The oldest format that the kernel reads, which takes over from there. */
export const convertedFormat = 3;

export interface OldSnapshot {
  readonly backend: SnapshotBackend;
  readonly layout: Layout;
  /** As the converted snapshot needs it, except that an unnumbered one doesn't count its history rows. */
  readonly meta: SnapshotMeta;
}

/** Whether a layout is from before jobs had a lifecycle of their own, with one current run. */
export function isEarly(layout: Layout): boolean {
  return layout === "unnumbered" || layout === "early-1";
}

/** Returns undefined if the snapshot is empty, or has a format that needs no migration. */
export function readOldSnapshot(backend: SnapshotBackend): OldSnapshot | undefined {
  const bytes = backend.get(metaKey);
  if (bytes === undefined) return undefined;

  const fields = unpackValue(bytes, 0, bytes.length) as unknown[];
  if (typeof fields[0] === "number") return { backend, layout: "unnumbered", meta: toMeta(numbered(fields)) };
  if (fields[1] === 1) return { backend, layout: hasEarlyRows(backend) ? "early-1" : "1", meta: toMeta(fields) };
  return fields[1] === 2 ? { backend, layout: "2", meta: toMeta(fields) } : undefined;
}

/** Creates the error for data that has no equivalent in a later format. */
export function unconvertibleError(problems: readonly string[], cause?: unknown): KronError {
  const more = problems.length > maxProblems ? `; and ${problems.length - maxProblems} more` : "";
  const message = `Cannot convert this data, so nothing was changed: ${problems.slice(0, maxProblems).join("; ")}${more}`;
  return new KronError("KRON_DATA_VERSION", message, {
    cause,
    hint: "With the version that wrote it, run `kron doctor`, and finish or cancel any job that's named here. Then try again",
  });
}

const maxProblems = 10;

/** Rearranges unnumbered metadata as format 1 has it. Its first version ends before the last two counts. */
function numbered([version, uuid, ...rest]: readonly unknown[]): unknown[] {
  const counts = version === 1 ? [0, 0] : rest.slice(14, 16);
  return [uuid, 0, ...rest.slice(0, 5), "", ...rest.slice(5, 11), 0, ...rest.slice(12, 14), ...counts];
}

function toMeta(fields: readonly unknown[]): SnapshotMeta {
  const number = (index: number): number => fields[index] as number;
  const isRunning = fields[8] === true;

  return {
    uuid: Uint8Array.from(fields[0] as Uint8Array),
    format: convertedFormat,
    appliedIndex: number(2),
    appliedTerm: number(3),
    recordCount: number(4),
    atMs: number(5),
    runtimeId: fields[6] as string,
    process: fields[7] as string,
    isRunning,
    lastDefinitionNumber: number(9),
    definitionCount: number(10),
    timerIndexCount: number(11),
    timerCount: number(12),
    runCount: number(13),
    historyCount: number(14),
    serial: number(15),
    writtenAtMs: number(16),
    workerCount: number(17),
    requestCount: number(18),
    // Only format 2 says whether a crash may have lost entries, so assume the worst of the others.
    isUnsynced: number(1) === 2 ? fields[20] === true : isRunning,
  };
}

/** Goes by the first item. In the later layout, it either has a flag besides the first, or is pending and has a rank. */
function hasEarlyRows(backend: SnapshotBackend): boolean {
  const rankBit = 1 << 27;
  let isEarlyRow: boolean | undefined;

  backend.visit(keyRangeOf("page"), (_, value) => {
    const reader = new ByteReader(value, "a page");
    reader.byte();
    while (!reader.isAtEnd && isEarlyRow === undefined) {
      const flags = reader.byte();
      if (flags !== 0) isEarlyRow = flags === 1 && (reader.bits() & rankBit) === 0;
      else for (let field = 0; field < 2; field++) reader.number();
    }
    return isEarlyRow === undefined;
  });
  return isEarlyRow ?? false;
}
