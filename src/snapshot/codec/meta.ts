/** Snapshot metadata: the snapshot's position in the log, and the counts used to check that it's complete. */

import { olderVersionError, requireFormat } from "../../core/model/format.ts";
import { packCopy, unpackValue, uuidBytes } from "../../journal/format/codec.ts";
import { KronError } from "../../primitives/errors.ts";
import { isNonNegativeInteger } from "../../primitives/guards.ts";

/** The value stored under `metaKey`. */
export interface SnapshotMeta {
  /** The state's format version (see `format.ts`). It's the second field in every format. */
  readonly format: number;
  /** The 16-byte ID of the journal that the snapshot belongs to. */
  readonly uuid: Uint8Array;
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly recordCount: number;
  /** Timestamp of the last applied entry that had records. */
  readonly atMs: number;
  readonly runtimeId: string;
  readonly process: string;
  readonly isRunning: boolean;
  readonly isUnsynced?: boolean;
  readonly lastDefinitionNumber: number;
  readonly definitionCount: number;
  readonly timerIndexCount: number;
  readonly timerCount: number;
  readonly runCount: number;
  /** Total history rows produced so far. */
  readonly historyCount: number;
  /** Incremented on every checkpoint. */
  readonly serial: number;
  /** Wall-clock time of the checkpoint. */
  readonly writtenAtMs: number;
  /** The number of workers and of handled requests stored under `auxiliaryStateKey`. */
  readonly workerCount: number;
  readonly requestCount: number;
  /** In a cluster, the membership as of `appliedIndex`, encoded by `encodeMembers`. */
  readonly members?: Uint8Array | undefined;
}

const names = [
  "uuid",
  "format",
  "appliedIndex",
  "appliedTerm",
  "recordCount",
  "atMs",
  "runtimeId",
  "process",
  "isRunning",
  "lastDefinitionNumber",
  "definitionCount",
  "timerIndexCount",
  "timerCount",
  "runCount",
  "historyCount",
  "serial",
  "writtenAtMs",
  "workerCount",
  "requestCount",
] as const;

/** Encodes the fields as an array, in the order of `names`. `members` and `isUnsynced` are appended only if needed. */
export function encodeMeta(meta: SnapshotMeta): Uint8Array {
  const { members = null, isUnsynced } = meta;
  const fields = names.map((name) => meta[name]);
  if (isUnsynced) return packCopy([...fields, members, true]);
  return packCopy(members === null ? fields : [...fields, members]);
}

/**
 * The inverse of `encodeMeta`. Throws `KRON_DATA_VERSION` for an unsupported format, or `KRON_SNAPSHOT_CORRUPT` for an
 * invalid value.
 */
export function decodeMeta(bytes: Uint8Array): SnapshotMeta {
  const fields = unpackValue(bytes, 0, bytes.length);
  if (!Array.isArray(fields)) throw corruptMetaError();

  // Before formats had numbers, the metadata started with a version of its own.
  const [first, formatVersion] = fields as unknown[];
  if (typeof first === "number" && formatVersion instanceof Uint8Array) throw olderVersionError();
  if (!isNonNegativeInteger(formatVersion)) throw corruptMetaError();
  requireFormat(formatVersion, "a snapshot");

  const [members = null, isUnsynced, ...extraFields] = fields.slice(names.length) as unknown[];
  if (extraFields.length > 0 || (members !== null && !(members instanceof Uint8Array))) throw corruptMetaError();
  if (isUnsynced !== undefined && isUnsynced !== true) throw corruptMetaError();
  if (!names.every((name, index) => isValidField(name, fields[index]))) throw corruptMetaError();

  const meta = Object.fromEntries(names.map((name, index) => [name, fields[index]])) as unknown as SnapshotMeta;
  return { ...meta, ...(members !== null && { members }), ...(isUnsynced && { isUnsynced }) };
}

function isValidField(name: string, value: unknown): boolean {
  if (name === "uuid") return value instanceof Uint8Array && value.length === uuidBytes;
  if (name === "runtimeId" || name === "process") return typeof value === "string";
  if (name === "isRunning") return typeof value === "boolean";
  return isNonNegativeInteger(value);
}

function corruptMetaError(): KronError {
  const message = "The snapshot's metadata is damaged";
  return new KronError("KRON_SNAPSHOT_CORRUPT", message, {
    hint: "Run `kron doctor`, or restore the latest backup with `kron restore`",
  });
}
