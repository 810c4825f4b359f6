/** The meta value of a snapshot: its index and time, and the number of its parts. */

import { refuseUnreleased, requireFormat } from "../../core/model/format.ts";
import { isWhole } from "../../core/options/option-parser.ts";
import { packCopy, unpackValue, uuidBytes } from "../../journal/format/codec.ts";
import { KronError } from "../../primitives/errors.ts";

/** The meta value of a snapshot. */
export interface SnapshotMeta {
  /** That of the state, see `format.ts`. It is the second field in every format. */
  readonly format: number;
  /** The journal it belongs to, 16 bytes. */
  readonly uuid: Uint8Array;
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly recordCount: number;
  /** The time of the latest entry. */
  readonly atMs: number;
  readonly boot: string;
  readonly process: string;
  readonly isRunning: boolean;
  readonly lastDefinitionNumber: number;
  readonly definitionCount: number;
  readonly slotCount: number;
  readonly timerCount: number;
  readonly runCount: number;
  /** Rows of history so far. */
  readonly historyCount: number;
  /** Number of checkpoints so far. */
  readonly serial: number;
  /** Wall-clock time of the checkpoint. */
  readonly writtenAtMs: number;
  /** Workers, and requests that were carried out, under their one key. */
  readonly workerCount: number;
  readonly requestCount: number;
  /** In a cluster: its members at that time, as `encodeMembers` packs them. */
  readonly members?: Uint8Array | undefined;
}

const names = [
  "uuid",
  "format",
  "appliedIndex",
  "appliedTerm",
  "recordCount",
  "atMs",
  "boot",
  "process",
  "isRunning",
  "lastDefinitionNumber",
  "definitionCount",
  "slotCount",
  "timerCount",
  "runCount",
  "historyCount",
  "serial",
  "writtenAtMs",
  "workerCount",
  "requestCount",
] as const;

/** The fields in the order of their declaration, the last one in clusters only. */
export function encodeMeta(meta: SnapshotMeta): Uint8Array {
  const { members } = meta;
  return packCopy([...names.map((name) => meta[name]), ...(members === undefined ? [] : [members])]);
}

/** Throws `KRON_DATA_VERSION` for another format and `KRON_SNAPSHOT_CORRUPT` for an invalid value. */
export function decodeMeta(bytes: Uint8Array): SnapshotMeta {
  const fields = unpackValue(bytes, 0, bytes.length);
  refuseUnreleased(fields);
  if (!Array.isArray(fields)) throw corruptMeta();
  const { 1: written } = fields as unknown[];
  if (!isWhole(written) || written === 0) throw corruptMeta();
  requireFormat(written, "a snapshot");
  const [members, ...others] = fields.slice(names.length) as unknown[];
  if (others.length > 0 || (members !== undefined && !(members instanceof Uint8Array))) throw corruptMeta();
  if (!names.every((name, index) => isRight(name, fields[index]))) throw corruptMeta();
  const meta = Object.fromEntries(names.map((name, index) => [name, fields[index]])) as unknown as SnapshotMeta;
  return { ...meta, ...(members !== undefined && { members }) };
}

function isRight(name: string, value: unknown): boolean {
  if (name === "uuid") return value instanceof Uint8Array && value.length === uuidBytes;
  if (name === "boot" || name === "process") return typeof value === "string";
  if (name === "isRunning") return typeof value === "boolean";
  return isWhole(value);
}

function corruptMeta(): KronError {
  const message = "Expected a snapshot to say what it is as of, its first value is damaged";
  return new KronError("KRON_SNAPSHOT_CORRUPT", message, {
    hint: "Run `kron doctor`; restore the newest backup with `kron restore`",
  });
}
