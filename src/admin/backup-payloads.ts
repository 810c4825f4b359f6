/**
 * Presents a backup's large payloads as the payload files that a restore creates, without writing them anywhere. A file
 * is assembled from the backup when it's needed, so verifying one takes no temporary space.
 */

import { randomInt } from "node:crypto";
import type { Location } from "../core/state/items/payload-files.ts";
import { crc32 } from "../journal/format/frame.ts";
import type { SnapshotBackend } from "../ports.ts";
import { assert } from "../primitives/assert.ts";
import { keyRangeOf, numberOfKey, payloadKeyOf } from "../snapshot/codec/keys.ts";
import { DiskPayloadFiles } from "../snapshot/payloads/disk-payload-files.ts";
import { fullFileBytes } from "../snapshot/payloads/file-table.ts";

interface PlannedFile {
  readonly id: number;
  /** In ascending order. */
  readonly itemIndexes: number[];
  bytes: number;
}

/** Only the last file is cached, so read payloads in the order of their item indexes. */
export class BackupPayloads extends DiskPayloadFiles {
  readonly #store: SnapshotBackend;
  readonly #planned = new Map<number, PlannedFile>();
  #last: PlannedFile | undefined;
  #cached: { readonly id: number; readonly contents: Uint8Array } | undefined;

  constructor(store: SnapshotBackend) {
    super();
    this.#store = store;
  }

  get plannedIds(): number[] {
    return [...this.#planned.keys()];
  }

  /** Assigns a place to the backup's next payload. */
  plan(itemIndex: number, payload: Uint8Array): Location {
    if (this.#last === undefined || this.#last.bytes >= fullFileBytes) {
      this.#last = { id: randomInt(1, 2 ** 48), itemIndexes: [], bytes: 0 };
      this.#planned.set(this.#last.id, this.#last);
    }

    const { id, bytes: position, itemIndexes } = this.#last;
    itemIndexes.push(itemIndex);
    this.#last.bytes += payload.length;
    return { file: id, position, size: payload.length, checksum: crc32(payload, 0, payload.length) };
  }

  /** Returns a planned file's contents. Throws like `SnapshotBackend.visit`. */
  assemble(id: number): Uint8Array {
    if (this.#cached?.id === id) return this.#cached.contents;

    const { itemIndexes, bytes } = this.#planned.get(id) as PlannedFile;
    const contents = new Uint8Array(bytes);
    let [count, position] = [0, 0];
    this.#store.visit({ ...keyRangeOf("payload"), from: payloadKeyOf(itemIndexes[0] as number) }, (key, value) => {
      if (numberOfKey(key) !== itemIndexes[count]) return true;

      contents.set(value, position);
      position += value.length;
      return ++count < itemIndexes.length;
    });
    assert(position === bytes, "a backup doesn't change while it's open");

    this.#cached = { id, contents };
    return contents;
  }

  override read(location: Location): Uint8Array | undefined {
    const { file, position, size } = location;
    return this.#planned.has(file) ? this.assemble(file).subarray(position, position + size) : super.read(location);
  }

  override retain(): void {
    // A backup refers to no file on disk, so there's none to look for.
  }
}
