/** Where blocks are kept for long: files in a directory (`segment-files.ts`), or rows of a database. */

import type { Block } from "./block.ts";
import type { BlockFilter, Series, Summary } from "./summary.ts";

/** Rows that a search has passed. `bytes` is their block if they may match; it is not checked yet. */
export interface Passed {
  readonly firstN: number;
  readonly minMs: number;
  readonly bytes?: Buffer;
}

/**
 * The blocks of one log. Within a series each block ends with a later row than the one before. It may begin with rows of the one before, if
 * two processes have closed blocks at different rows. All methods throw or reject with errors of the disk or the database.
 */
export interface Archive {
  /** The blocks of a series that may match, newest first. Each step is short. */
  find(series: Series, filter: BlockFilter): AsyncIterable<Passed>;
  /** Adds a block, unless its series has its last row already. One call at a time. */
  append(block: Block): Promise<void>;
  /** Resolves when all blocks that were added survive a power failure. */
  sync(): Promise<void>;
  /** The groups of blocks that can be dropped; those of a series oldest first. */
  segments(): Promise<readonly Summary[]>;
  /**
   * Removes one of `segments`, unless it has changed since. Returns whether it did. `dropped` is the text for `writeDropped` afterwards. A
   * database writes it in the same statement, so that no dump lacks rows that are not counted.
   */
  drop(segment: Summary, dropped: string): boolean | Promise<boolean>;
  /** The text that says what was dropped; undefined if nothing was. */
  readDropped(): string | undefined | Promise<string | undefined>;
  writeDropped(text: string): void | Promise<void>;
  close(): void;
}
