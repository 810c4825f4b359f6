/** A throwaway ext4 file system, on a loop device that's backed by a temporary image file. Needs Linux and root. */

import { execFileSync, spawnSync } from "node:child_process";
import {
  closeSync,
  fstatSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "./deadline.ts";

/** From the kernel's `Documentation/admin-guide/devices.txt`. */
const loopMajor = 7n;
/** Lays out a small volume like a large one, with no blocks reserved for root and no initialization left to do. */
const formatFlags = ["-q", "-m0", "-b4096", "-Tdefault", "-Elazy_itable_init=0,lazy_journal_init=0"];

export class LoopVolume {
  /** Holds the image and the mount point, so it's outside the volume. */
  readonly directory = realpathSync(mkdtempSync(join(tmpdir(), "kron-volume-")));
  readonly image = join(this.directory, "image");
  /** The mount point. */
  readonly path = join(this.directory, "mount");
  readonly #mountOptions: readonly string[];

  /** Formats and mounts the volume. */
  constructor(mebibytes: number, mountOptions: readonly string[] = []) {
    this.#mountOptions = ["loop", "noatime", ...mountOptions];

    try {
      writeFileSync(this.image, "", { flag: "wx" });
      truncateSync(this.image, mebibytes * 2 ** 20);
      execFileSync("mkfs.ext4", [...formatFlags, this.image], { stdio: "pipe" });
      mkdirSync(this.path);
      this.mount();
    } catch (error) {
      rmSync(this.directory, { recursive: true });
      throw error;
    }
  }

  mount(): void {
    execFileSync("mount", ["-t", "ext4", "-o", this.#mountOptions.join(), this.image, this.path], { stdio: "pipe" });
  }

  /** Also detaches the loop device. Waits for dying processes to close their files. */
  async unmount(): Promise<void> {
    if (statSync(this.path).dev === statSync(this.directory).dev) return;
    await until(() => spawnSync("umount", [this.path]).status === 0, `${this.path} to unmount`);
  }

  async remove(): Promise<void> {
    await this.unmount();
    rmSync(this.directory, { recursive: true });
  }
}

/**
 * Opens `path` and passes the descriptor to `action`, or throws unless it's on a loop device that's backed by `image`.
 *
 * Anything that can harm a file system must go through this, and use only the descriptor. A path isn't safe, because an
 * unmounted volume's mount point is a directory on the machine's own disk.
 */
export function withOwnFileSystem(
  { path, image }: Pick<LoopVolume, "path" | "image">,
  action: (descriptor: number) => void,
): void {
  const refusal = (reason: string): Error => new Error(`Refusing to touch ${path}: ${reason}`);
  const descriptor = openSync(path, "r");

  try {
    const { dev } = fstatSync(descriptor, { bigint: true });
    const isHostDisk = ["/", image].some((hostPath) => statSync(hostPath, { bigint: true }).dev === dev);
    if (isHostDisk) throw refusal("it's on the host's file system");

    // See makedev(3).
    const major = (dev >> 8n) & 0xfffn;
    const minor = (dev & 0xffn) | ((dev >> 12n) & ~0xffn);
    if (major !== loopMajor) throw refusal("it isn't on a loop device");

    const backingFile = readFileSync(`/sys/dev/block/${major}:${minor}/loop/backing_file`, "utf8").trim();
    if (backingFile !== image) throw refusal(`it's on another image, ${backingFile}`);

    action(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
