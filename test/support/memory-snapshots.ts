/** An in-memory snapshot backend with fault injection. */

import type { SnapshotBackend, SnapshotBatch, SnapshotRange } from "../../src/ports.ts";
import { KronError } from "../../src/primitives/errors.ts";

/** Stores values under hex-encoded keys, which sort in the same order as the raw keys. */
export class MemorySnapshots implements SnapshotBackend {
  readonly kind = "file";
  readonly values = new Map<string, Uint8Array>();
  /** How many more `put` or `remove` calls succeed before they start to fail. */
  failAfter = Number.POSITIVE_INFINITY;
  /** Whether writes fail at commit, after the whole batch is staged. */
  failCommit = false;
  puts = 0;

  get bytes(): number {
    let bytes = 0;
    for (const value of this.values.values()) bytes += value.length;
    return bytes;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    return this.values.get(hex(key))?.slice();
  }

  visit(range: SnapshotRange, visit: (key: Uint8Array, value: Uint8Array) => boolean): void {
    const from = hex(range.from);
    const to = hex(range.to);
    const keys = [...this.values.keys()].filter((key) => key >= from && key < to).sort();
    for (const key of keys) {
      if (!visit(new Uint8Array(Buffer.from(key, "hex")), this.values.get(key) as Uint8Array)) return;
    }
  }

  async write(fill: (batch: SnapshotBatch) => Promise<void>): Promise<void> {
    const changes = new Map<string, Uint8Array | undefined>();
    const change = (key: Uint8Array, value: Uint8Array | undefined): void => {
      this.failAfter -= 1;
      if (this.failAfter < 0) throw new KronError("KRON_DISK_FULL", "No space left");
      changes.set(hex(key), value);
    };
    await fill({
      put: (key, value) => {
        this.puts += 1;
        // Don't use `slice`, which returns a view for a `Buffer`.
        change(key, new Uint8Array(value));
      },
      remove: (key) => change(key, undefined),
    });
    if (this.failCommit) throw new KronError("KRON_DISK_FULL", "No space left");
    for (const [key, value] of changes) {
      if (value === undefined) this.values.delete(key);
      else this.values.set(key, value);
    }
  }

  copyTo(): Promise<void> {
    throw new Error("An in-memory backend has no file to copy");
  }

  async close(): Promise<void> {
    // Nothing to release.
  }
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}
