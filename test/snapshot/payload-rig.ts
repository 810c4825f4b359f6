/** A state with payload files, and two generations of snapshots, on a simulated disk. Its journal never loses an entry. */

import { deepEqual } from "node:assert/strict";
import { apply } from "../../src/core/apply/apply.ts";
import { maxFormat } from "../../src/core/model/format.ts";
import { encodeDefinition } from "../../src/core/model/items/definition-codec.ts";
import { type Entry, Kind, type LogRecord } from "../../src/core/model/record.ts";
import { State } from "../../src/core/state/state.ts";
import type { SnapshotBackend } from "../../src/ports.ts";
import { openFileBackend } from "../../src/snapshot/backends/file-backend.ts";
import { olderSnapshotPath, removeLeftovers, snapshotPath } from "../../src/snapshot/backends/snapshot-files.ts";
import { Checkpointer } from "../../src/snapshot/checkpointer.ts";
import { loadSnapshot, readMeta } from "../../src/snapshot/load.ts";
import { DiskPayloadFiles } from "../../src/snapshot/payloads/disk-payload-files.ts";
import { listPayloadFiles } from "../../src/snapshot/payloads/payload-paths.ts";
import { yieldToEventLoop } from "../../src/system/system.ts";
import { VirtualClock } from "../../src/testing.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { onceOf, storedValue } from "../support/state-lab.ts";

const directory = "/data";
const definition = encodeDefinition(onceOf());

interface PayloadRigOptions {
  readonly disk?: SimDisk;
  readonly log?: readonly Entry[];
  readonly generation?: "newest" | "older";
  /** By default, every large payload goes straight to a file. */
  readonly budgetBytes?: number;
}

export class PayloadRig {
  readonly clock = new VirtualClock();
  readonly notices: string[] = [];
  readonly log: Entry[];
  readonly disk: SimDisk;
  readonly files: DiskPayloadFiles;
  readonly state: State;
  readonly journal = {
    uuid: new Uint8Array(16),
    writtenBytes: 0,
    sealedBytes: 0,
    synced: async (): Promise<void> => undefined,
    dropBefore: async (): Promise<void> => undefined,
    needsPayloadFile: (): boolean => false,
  };
  declare backend: SnapshotBackend;
  declare checkpointer: Checkpointer;
  readonly #report = ({ kind }: { kind: string }): void => void this.notices.push(kind);

  private constructor({ disk = new SimDisk(), log = [], budgetBytes = 0 }: PayloadRigOptions) {
    this.disk = disk;
    this.log = [...log];
    this.files = new DiskPayloadFiles({ directory, disk, isOwner: true, budgetBytes, report: this.#report });
    this.state = Object.assign(new State(undefined, this.files), { format: maxFormat });
  }

  static async open(options: PayloadRigOptions = {}): Promise<PayloadRig> {
    const rig = new PayloadRig(options);
    const { disk, clock, state, journal } = rig;
    const olderPath = (): string => olderSnapshotPath(directory, "file");
    const path = options.generation === "older" ? olderPath() : snapshotPath(directory, "file");

    removeLeftovers(disk, directory);
    rig.backend = await openFileBackend(path, { disk, clock });
    const meta = readMeta(rig.backend);
    if (meta !== undefined) await loadSnapshot(rig.backend, meta, state);
    const last = { serial: meta?.serial ?? 0, index: state.appliedIndex, recordCount: state.recordCount };
    for (const entry of rig.log.slice(last.index)) apply(state, state.appliedIndex + 1, 0, entry);

    const triggers = { records: 2 ** 40, bytes: 20_000, everyMs: 2 ** 40 };
    const context = { state, backend: rig.backend, journal, clock, triggers, olderPath, report: rig.#report };
    rig.checkpointer = new Checkpointer(context, last);
    return rig;
  }

  get fileNames(): string[] {
    return listPayloadFiles(directory, this.disk);
  }

  /** Opens a copy of the disk, as if the process had been killed. */
  restart(options: PayloadRigOptions = {}): Promise<PayloadRig> {
    return PayloadRig.open({ disk: this.disk.copy(), log: this.log, ...options });
  }

  /** Creates or changes a job for each letter in `ids`. A small payload leaves a gap where the large one was. */
  set(ids: string, bytes = 1_000): void {
    const { items } = this.state;
    for (const id of ids) {
      const payload = storedValue(Buffer.alloc(bytes, `${id}${this.log.length}`));
      const itemIndex = items.indexOf(id);
      const record: LogRecord =
        itemIndex === undefined
          ? [Kind.TIMER_CREATED, id, definition, 0, 5_000, payload]
          : [Kind.TIMER_UPDATED, items.reference(itemIndex), definition, 0, 5_000, payload];
      this.log.push([1_000, record]);
      apply(this.state, this.log.length, 0, [1_000, record]);
    }
  }

  async idle(): Promise<void> {
    while (this.checkpointer.isBusy) await yieldToEventLoop();
  }

  /** Throws unless every payload is as the log says, and no file was missed. */
  verify(): void {
    const model = Object.assign(new State(), { format: this.state.format });
    for (const entry of this.log) apply(model, model.appliedIndex + 1, 0, entry);

    const payloadsOf = ({ items }: State) =>
      Array.from({ length: items.indexCount }, (_, at) => Buffer.from(items.payloads.get(at) ?? []));
    deepEqual(payloadsOf(this.state), payloadsOf(model));
    deepEqual(this.files.isDamaged, false);
  }

  /** Throws unless Kron could start from either snapshot on `disk`. */
  async verifyRecovery(disk = this.disk): Promise<void> {
    const newest = await this.restart({ disk: disk.copy() });
    newest.verify();
    (await newest.restart({ generation: "older" })).verify();
  }
}
