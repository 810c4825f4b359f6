/** Loads a snapshot into an empty state, and checks that nothing is missing. */

import { decodeDefinition } from "../core/model/definition-codec.ts";
import type { Run } from "../core/model/run.ts";
import { timersPerPage } from "../core/state/changes.ts";
import type { State } from "../core/state/state.ts";
import { unpackValue } from "../journal/format/codec.ts";
import type { SnapshotBackend } from "../ports.ts";
import { loadTombstones, restoreAuxiliaryState } from "./codec/auxiliary-codec.ts";
import { ByteReader } from "./codec/byte-codec.ts";
import {
  auxiliaryStateKey,
  definitionsAndPages,
  isDefinitionKey,
  metaKey,
  numberOfKey,
  payloadKeyOf,
} from "./codec/keys.ts";
import { decodeMeta, type SnapshotMeta } from "./codec/meta.ts";
import { PageDecoder, restorePayload } from "./codec/page-codec.ts";
import { incompleteSnapshotError } from "./errors.ts";

/** Reads a snapshot's metadata, or returns undefined if it's empty. Throws the same errors as `decodeMeta`. */
export function readMeta(backend: SnapshotBackend): SnapshotMeta | undefined {
  const bytes = backend.get(metaKey);
  return bytes === undefined ? undefined : decodeMeta(bytes);
}

/**
 * Loads the snapshot described by `meta` into a fresh `state`. Throws `KRON_SNAPSHOT_CORRUPT`, or an error from decoding a definition.
 * After a failure, the state is unusable.
 */
export function loadSnapshot(backend: SnapshotBackend, meta: SnapshotMeta, state: State): void {
  // The format determines how the rest is decoded.
  state.format = meta.format;

  const evictable: [timerIndex: number, evictableSince: number][] = [];
  const largePayloadIndexes: number[] = [];
  const runs: Run[] = [];
  const pages = new PageDecoder(state, {
    largePayload: (timerIndex) => largePayloadIndexes.push(timerIndex),
    evictable: (timerIndex, evictableSince) => evictable.push([timerIndex, evictableSince]),
    run: (run) => runs.push(run),
  });
  let page = 0;
  backend.visit(definitionsAndPages, (key, value) => {
    if (isDefinitionKey(key)) {
      state.definitions.restore(numberOfKey(key), decodeDefinition(unpackValue(value, 0, value.length)));
      return true;
    }
    if (numberOfKey(key) !== page || state.timers.indexCount !== page * timersPerPage)
      throw incompleteSnapshotError(`page ${page}`);
    pages.decode(page, new ByteReader(value, `page ${page}`));
    page += 1;
    return true;
  });
  if (!state.timers.linkRestored()) throw incompleteSnapshotError("a unique ID for every timer");
  if (state.definitions.size !== meta.definitionCount) throw incompleteSnapshotError("a definition");
  for (const timerIndex of largePayloadIndexes) loadPayload(backend, state, timerIndex);
  for (const [timerIndex, evictableSince] of evictable.sort(([, a], [, b]) => a - b))
    state.evictable.add(timerIndex, evictableSince);
  restoreAuxiliaryState(state, meta, backend.get(auxiliaryStateKey));
  for (const run of runs.sort((a, b) => a.id - b.id)) addRun(state, run);
  restoreDefinitionRefCounts(state);
  loadTombstones(backend, state.tombstones);
  applyMeta(state, meta);
}

function addRun(state: State, run: Run): void {
  state.runs.add(run);
  if (run.state !== "running") return;
  state.runningCount += 1;
  if (run.worker === 0) return;
  state.leasedCount += 1;
  const worker = state.workers.get(run.worker);
  if (worker === undefined) throw incompleteSnapshotError(`the worker for run ${run.id}`);
  worker.runningCount += 1;
}

function loadPayload(backend: SnapshotBackend, state: State, timerIndex: number): void {
  const bytes = backend.get(payloadKeyOf(timerIndex));
  if (bytes === undefined) throw incompleteSnapshotError(`the payload for timer index ${timerIndex}`);
  restorePayload(state, timerIndex, unpackValue(bytes, 0, bytes.length), true);
}

function restoreDefinitionRefCounts(state: State): void {
  const { timers, definitions } = state;
  for (let timerIndex = 0; timerIndex < timers.indexCount; timerIndex++) {
    if (!timers.has(timerIndex)) continue;
    if (!definitions.restoreReference(timers.definition.get(timerIndex)))
      throw incompleteSnapshotError(`the definition for timer index ${timerIndex}`);
  }
}

function applyMeta(state: State, meta: SnapshotMeta): void {
  const { timers, runs, definitions } = state;
  if (timers.indexCount !== meta.timerIndexCount || timers.size !== meta.timerCount)
    throw incompleteSnapshotError("a page");
  if (runs.size !== meta.runCount) throw incompleteSnapshotError("a run");
  // Any free list position that no page filled in is still undefined.
  if (timers.freeIndexes.includes(undefined as unknown as number)) throw incompleteSnapshotError("a free list entry");
  definitions.restoreLastNumber(meta.lastDefinitionNumber);
  state.appliedIndex = meta.appliedIndex;
  state.appliedTerm = meta.appliedTerm;
  state.recordCount = meta.recordCount;
  state.historyCount = meta.historyCount;
  state.atMs = meta.atMs;
  state.runtimeId = meta.runtimeId;
  state.process = meta.process;
  state.isRunning = meta.isRunning;
}
