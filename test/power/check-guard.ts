import assert from "node:assert/strict";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { LoopVolume, withOwnFileSystem } from "../../scripts/harness/loop-volume.ts";

/** Throws unless `withOwnFileSystem` refuses everything on this machine but its own volume. Shuts nothing down. */
export async function checkGuard(): Promise<void> {
  const own = new LoopVolume(16);
  const other = new LoopVolume(16);
  const assertRefuses = (path: string, reason: RegExp): void =>
    assert.throws(() => withOwnFileSystem({ path, image: own.image }, () => assert.fail(`Accepted ${path}`)), reason);

  try {
    withOwnFileSystem(own, () => undefined);

    assertRefuses("/", /host's file system/);
    assertRefuses(own.directory, /host's file system/);
    assertRefuses("/proc", /isn't on a loop device/);
    assertRefuses(other.path, /another image/);

    symlinkSync("/", join(own.path, "link"));
    assertRefuses(join(own.path, "link"), /host's file system/);

    await own.unmount();
    assertRefuses(own.path, /host's file system/);
  } finally {
    await own.remove();
    await other.remove();
  }
}
