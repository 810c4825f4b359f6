import { nodeDisk } from "../../src/disk/node-disk.ts";
import type { Disk, FileHandle } from "../../src/ports.ts";

/** The real disk, with faults that only affect payload files. */
export class PayloadDisk {
  fault: "write" | "read" | "damage" | undefined;
  readonly #open = new Set<FileHandle>();

  readonly disk: Disk = {
    ...nodeDisk,
    openRead: (path) => this.#track(path, nodeDisk.openRead(path)),
    openWrite: (path, options) => this.#track(path, nodeDisk.openWrite(path, options)),
    close: (file) => {
      this.#open.delete(file);
      nodeDisk.close(file);
    },
    write: (file, from, position) => {
      if (this.#faultOf(file) === "write") throw Object.assign(new Error("No space left"), { code: "ENOSPC" });
      return nodeDisk.write(file, from, position);
    },
    read: (file, into, position) => {
      if (this.#faultOf(file) === "read") throw Object.assign(new Error("I/O error"), { code: "EIO" });
      const count = nodeDisk.read(file, into, position);
      if (this.#faultOf(file) === "damage") into[0] = ~(into[0] ?? 0);
      return count;
    },
  };

  /** How many payload files are open. */
  get openCount(): number {
    return this.#open.size;
  }

  #track(path: string, file: FileHandle): FileHandle {
    if (path.includes("kron.temporary-") || path.includes("payloads")) this.#open.add(file);
    return file;
  }

  #faultOf(file: FileHandle): PayloadDisk["fault"] {
    return this.#open.has(file) ? this.fault : undefined;
  }
}
