/**
 * Drops old segments, which a snapshot replaces. First the sidecar records where the journal begins from now on, and is
 * synced. Then the files are removed, oldest first, one in each turn of the event loop.
 *
 * After a crash in between, the next start removes the remaining files. So the removals need no sync.
 */

import { join } from "node:path";
import type { KronError } from "../core/errors.ts";
import { atEndOfTurn } from "../system/system.ts";
import type { JournalParts } from "./active-segment.ts";
import { removeIfThere, sidecarName } from "./files.ts";

interface DropperContext extends JournalParts {
  /** The highest index known to be synced. */
  readonly durableIndex: () => number;
  /** The failure of the journal, if there was one. */
  readonly failure: () => KronError | undefined;
  /** Called with the name of each removed segment. */
  readonly onDropped?: (name: string) => void;
}

/** The result of a drop. */
export interface Dropped {
  readonly segments: number;
  /** Bytes of those segments. */
  readonly bytes: number;
}

/** Removes segments, one drop after another. */
export class SegmentDropper {
  readonly #context: DropperContext;
  #running: Promise<unknown> = Promise.resolve();
  #isStopped = false;
  /** Whether the current failure was reported. */
  #isFailureTold = false;

  constructor(context: DropperContext) {
    this.#context = context;
  }

  /**
   * Drops the segments that only have entries before `index`. If the disk refuses to remove a file, this is reported,
   * and the next call tries again. Rejects if the journal has failed.
   */
  dropBefore(index: number): Promise<Dropped> {
    const drop = this.#running.then(() => this.#drop(index));
    // A failed drop does not prevent the next one.
    this.#running = drop.catch(() => undefined);
    return drop;
  }

  /** Ends the current drop at the next file. Resolves when it has ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  async #drop(index: number): Promise<Dropped> {
    const { sealed, segment, disk, directory } = this.#context;
    const { files, firstIndex } = sealed.below(index, segment.isEmpty ? undefined : segment.firstIndex);
    let segments = 0;
    let bytes = 0;
    if (files.length === 0 || !(await this.#moveFirst(firstIndex))) return { segments, bytes };
    for (const file of files) {
      if (this.#isStopped) break;
      const path = join(directory, file.name);
      try {
        removeIfThere(disk, path);
      } catch (cause) {
        this.#noteFailure(file.name, cause);
        break;
      }
      this.#isFailureTold = false;
      sealed.removeOldest(file);
      this.#context.onDropped?.(file.name);
      segments += 1;
      bytes += file.bytes;
      await new Promise<void>((resolve) => atEndOfTurn(resolve));
    }
    return { segments, bytes };
  }

  /** Records in the sidecar that the journal begins at `firstIndex`. Resolves with whether that was possible. */
  #moveFirst(firstIndex: number): Promise<boolean> {
    const { keeper, durableIndex, failure } = this.#context;
    return new Promise((resolve, reject) => {
      const settle = (): void => {
        const error = failure();
        if (error === undefined) resolve(true);
        else reject(error);
      };
      // An earlier drop has changed the sidecar, but could not remove a file.
      if (this.#isStopped || failure() !== undefined || firstIndex <= keeper.firstIndex) {
        settle();
        return;
      }
      try {
        keeper.moveFirst(firstIndex, durableIndex(), settle);
      } catch (cause) {
        this.#noteFailure(sidecarName, cause);
        resolve(false);
      }
    });
  }

  #noteFailure(file: string, cause: unknown): void {
    if (!this.#isFailureTold) this.#context.report({ kind: "drop-failed", file, cause });
    this.#isFailureTold = true;
  }
}
