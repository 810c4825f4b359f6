/**
 * The files of an audit log, and their lines.
 *
 *     kron.audit.jsonl                     the current file
 *     kron.audit.0000000000000001.jsonl    an older one, named for its first record
 *     kron.audit.behind                    an empty file, while records wait that the disk has refused
 *     kron.audit.torn-<time>               an unfinished write that a start has moved away
 */

import { isUtf8 } from "node:buffer";
import { join } from "node:path";
import { readFully } from "../../journal/files.ts";
import type { Disk } from "../../ports.ts";
import { auditLineBytesMax } from "./audit-record.ts";

/** The name of the current file. */
export const auditFileName = "kron.audit.jsonl";

/** The name of the file that says that the log lacks its newest records. It is empty, so a full disk usually has room for it. */
export const behindFileName = "kron.audit.behind";

const sealedPattern = /^kron\.audit\.(\d{16})\.jsonl$/;
const chunkBytes = 64 * 1024;
const newline = 0x0a;

/** The name of an older file whose first record is `firstSeq`. */
export function sealedAuditName(firstSeq: number): string {
  return `kron.audit.${String(firstSeq).padStart(16, "0")}.jsonl`;
}

/** The paths of the files of the log, the oldest first. */
export function auditPaths(disk: Disk, directory: string): string[] {
  const names = disk.list(directory);
  const sealed = names.filter((name) => sealedPattern.test(name)).sort();
  return [...sealed, ...names.filter((name) => name === auditFileName)].map((name) => join(directory, name));
}

/** The size of all files of the log. */
export function auditBytes(disk: Disk, directory: string): number {
  return auditPaths(disk, directory).reduce((sum, path) => sum + (disk.stat(path)?.bytes ?? 0), 0);
}

/** A line of a file. */
export interface FileLine {
  /** Without the line end; undefined if it is too long or not UTF-8. */
  readonly text: string | undefined;
  /** The offset of the line, and of the next one. */
  readonly offset: number;
  readonly endOffset: number;
  /** False if it has no line end. */
  readonly isWhole: boolean;
}

/** Reads lines from `offset`, which must be the start of a line. Uses little memory for files of any size. */
export function* readLines(disk: Disk, path: string, offset = 0): Generator<FileLine> {
  const file = disk.openRead(path);
  try {
    const chunk = Buffer.alloc(chunkBytes);
    let rest = Buffer.alloc(0);
    let at = offset;
    for (;;) {
      const count = readFully(disk, file, chunk, at + rest.length);
      const bytes = Buffer.concat([rest, chunk.subarray(0, count)]);
      let start = 0;
      for (let end = bytes.indexOf(newline); end >= 0; end = bytes.indexOf(newline, start)) {
        const text = textOf(bytes.subarray(start, end));
        yield { text, offset: at + start, endOffset: at + end + 1, isWhole: true };
        start = end + 1;
      }
      rest = bytes.subarray(start);
      at += start;
      const isTooLong = rest.length > auditLineBytesMax;
      if (isTooLong || (count < chunkBytes && rest.length > 0)) {
        const text = isTooLong ? undefined : textOf(rest);
        yield { text, offset: at, endOffset: at + rest.length, isWhole: isTooLong };
      }
      if (isTooLong || count < chunkBytes) return;
    }
  } finally {
    disk.close(file);
  }
}

/** Finds the last `count` (at least 1) lines of a file, or fewer if it has fewer. An unfinished line counts. */
export function findLastLines(disk: Disk, path: string, count: number): { offset: number; lines: number } {
  const file = disk.openRead(path);
  try {
    const chunk = Buffer.alloc(chunkBytes);
    const size = disk.size(file);
    // The line end at the end of the file does not separate two lines.
    let lines = 0;
    for (let end = size; end > 0; ) {
      const start = Math.max(0, end - chunkBytes);
      const bytes = chunk.subarray(0, readFully(disk, file, chunk.subarray(0, end - start), start));
      for (let at = bytes.length - 1; at >= 0; at -= 1) {
        if (bytes[at] !== newline || start + at === size - 1) continue;
        lines += 1;
        if (lines === count) return { offset: start + at + 1, lines };
      }
      end = start;
    }
    return { offset: 0, lines: size === 0 ? 0 : lines + 1 };
  } finally {
    disk.close(file);
  }
}

function textOf(bytes: Buffer): string | undefined {
  return bytes.length <= auditLineBytesMax && isUtf8(bytes) ? bytes.toString("utf8") : undefined;
}
