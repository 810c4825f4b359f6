/**
 * An in-memory disk that simulates lost writes, torn writes, and I/O errors. It tracks durable data separately from
 * unsynced data, and `crash` returns the disk as it would be after a power loss, with the test choosing each sector's
 * fate.
 *
 * Directory changes survive as a prefix of their original order, as on journaling file systems. A failed sync marks its
 * sectors clean without making them durable, as Linux does.
 */

import type { Disk, FileHandle } from "../../src/ports.ts";

const uid = process.geteuid?.() ?? 0;

/** The unit of atomic writes. */
export const simSectorBytes = 512;

/** What an unsynced sector contains after a crash. */
export type SectorFate = "new" | "old" | "garbage";

/** Decides what survives a crash. */
export interface CrashChoice {
  /** Called for each unsynced sector. */
  sector(path: string, sector: number): SectorFate;
  /** Called for each file with an unsynced size change. */
  size(path: string): "new" | "old";
  /** How many of the `count` directory changes since the last directory sync survive. */
  names(count: number): number;
}

interface Inode {
  /** What readers see. Shares its buffer with `durable` until the first write. */
  data: Buffer;
  size: number;
  durable: Buffer;
  /** Whether `durable` may be shared with `data` or with a copy of the disk. If so, it's copied on write. */
  isShared: boolean;
  durableSize: number;
  dirty: Set<number>;
}

interface OpenFile {
  inode: Inode;
  path: string;
  isWritable: boolean;
}

type NameChange = (names: Map<string, Inode>) => void;

/** Creates an error like those from `node:fs`. */
export function diskError(code: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${code}: simulated`), { code, errno: -1 });
}

/** A simulated disk with fault injection on every call. */
export class SimDisk implements Disk {
  /** The total number of calls so far. */
  calls = 0;
  /** The name of each call so far, in order. */
  readonly trace: string[] = [];
  /** Fails the call with this 1-based number, with this error code. */
  failAt: { readonly call: number; readonly code: string } | undefined;
  /** Return an error code to fail a call based on its name or path. */
  failIf: ((call: string, path: string) => string | undefined) | undefined;
  /** Caps the bytes per read or write, to simulate short transfers. */
  maxTransferBytes = Number.POSITIVE_INFINITY;
  /** Remaining free space. A write that needs more is cut short, and the next one fails with ENOSPC. */
  freeBytes = Number.POSITIVE_INFINITY;
  /** While true, asynchronous syncs wait for `releaseSyncs`. */
  holdSyncs = false;
  readonly #names: Map<string, Inode>;
  #durableNames: Map<string, Inode>;
  #nameChanges: NameChange[] = [];
  readonly #directories = new Set<string>();
  readonly #open = new Map<FileHandle, OpenFile>();
  #nextHandle = 3;
  #held: (() => void)[] = [];

  constructor(names = new Map<string, Inode>(), directories: Iterable<string> = []) {
    this.#names = names;
    this.#durableNames = new Map(names);
    for (const directory of directories) this.#directories.add(directory);
  }

  // Inspection and control, for tests.

  /** The number of open files, for detecting leaks. */
  get openCount(): number {
    return this.#open.size;
  }

  /** Returns a copy of a file's contents, including unsynced writes. */
  contents(rawPath: string): Buffer {
    const path = normalizePath(rawPath);
    const inode = this.#find(path);
    return Buffer.from(inode.data.subarray(0, inode.size));
  }

  /** Replaces a file durably. */
  put(rawPath: string, bytes: Uint8Array): void {
    const path = normalizePath(rawPath);
    const inode = newInode();
    inode.data = Buffer.from(bytes);
    inode.size = bytes.length;
    markDurable(inode);
    this.#names.set(path, inode);
    this.#durableNames.set(path, inode);
  }

  /** Removes a file durably. */
  drop(rawPath: string): void {
    const path = normalizePath(rawPath);
    this.#names.delete(path);
    this.#durableNames.delete(path);
  }

  /** Returns all file paths, except for the data directory's `.gitignore`. */
  paths(): string[] {
    return [...this.#names.keys()].filter((path) => !path.endsWith("/.gitignore")).sort();
  }

  /** Returns the unsynced sectors of `path`. */
  dirtySectors(path: string): number[] {
    return [...this.#find(path).dirty].sort((a, b) => a - b);
  }

  /** The number of syncs being held. */
  get heldCount(): number {
    return this.#held.length;
  }

  /** Completes the held syncs. */
  releaseSyncs(): void {
    const held = this.#held;
    this.#held = [];
    for (const sync of held) sync();
  }

  /** Returns an independent copy with all writes intact and no open files. */
  copy(): SimDisk {
    return this.crash({ sector: () => "new", size: () => "new", names: (count) => count });
  }

  /** Returns the disk as it would be after a power loss, leaving this one unchanged. */
  crash(choice: CrashChoice): SimDisk {
    const survivingCount = choice.names(this.#nameChanges.length);
    const names = new Map(this.#durableNames);
    for (const change of this.#nameChanges.slice(0, survivingCount)) change(names);
    const after = new Map<string, Inode>();
    for (const [path, inode] of names) after.set(path, crashInode(inode, path, choice));
    return new SimDisk(after, this.#directories);
  }

  // The `Disk` interface.

  openRead(rawPath: string): FileHandle {
    const path = normalizePath(rawPath);
    this.#beforeCall("openRead", path);
    return this.#register({ inode: this.#find(path), path, isWritable: false });
  }

  openWrite(rawPath: string, options: { readonly create: boolean; readonly exclusive?: boolean }): FileHandle {
    const path = normalizePath(rawPath);
    this.#beforeCall("openWrite", path);
    let inode = this.#names.get(path);
    if (inode !== undefined && options.exclusive === true) throw diskError("EEXIST");
    if (inode === undefined) {
      if (!options.create) throw diskError("ENOENT");
      inode = newInode();
      const created = inode;
      this.#change((names) => names.set(path, created));
    }
    return this.#register({ inode, path, isWritable: true });
  }

  close(file: FileHandle): void {
    this.#beforeCall("close", this.#opened(file).path);
    this.#open.delete(file);
  }

  read(file: FileHandle, into: Uint8Array, position: number): number {
    const { inode, path } = this.#opened(file);
    this.#beforeCall("read", path);
    const count = Math.max(0, Math.min(into.length, inode.size - position, this.maxTransferBytes));
    into.set(inode.data.subarray(position, position + count));
    return count;
  }

  write(file: FileHandle, from: Uint8Array, position: number): number {
    const { inode, path, isWritable } = this.#opened(file);
    if (!isWritable) throw diskError("EBADF");
    this.#beforeCall("write", path);
    const growth = Math.max(0, position + from.length - inode.size);
    if (growth > 0 && this.freeBytes <= 0) throw diskError("ENOSPC");
    const cut = Math.max(0, growth - this.freeBytes);
    const count = Math.min(from.length - cut, this.maxTransferBytes);
    const grown = Math.max(0, position + count - inode.size);
    this.freeBytes -= grown;
    resize(inode, Math.max(inode.size, position + count));
    inode.data.set(from.subarray(0, count), position);
    markDirty(inode, position, position + count);
    return count;
  }

  size(file: FileHandle): number {
    const { inode, path } = this.#opened(file);
    this.#beforeCall("size", path);
    return inode.size;
  }

  truncate(file: FileHandle, bytes: number): void {
    const { inode, path } = this.#opened(file);
    this.#beforeCall("truncate", path);
    this.freeBytes += inode.size - bytes;
    resize(inode, bytes);
  }

  syncData(file: FileHandle, done: (error: Error | null) => void): void {
    const { inode, path } = this.#opened(file);
    // The sync doesn't cover later writes, though they may happen to survive.
    const covered = snapshot(inode);
    const run = (): void => {
      try {
        this.#beforeCall("syncData", path);
      } catch (error) {
        for (const sector of covered.sectors.keys()) inode.dirty.delete(sector);
        done(error as Error);
        return;
      }
      settle(inode, covered);
      done(null);
    };
    if (this.holdSyncs) this.#held.push(run);
    else setImmediate(run);
  }

  syncDataNow(file: FileHandle): void {
    const { inode, path } = this.#opened(file);
    const covered = snapshot(inode);
    try {
      this.#beforeCall("syncDataNow", path);
    } catch (error) {
      for (const sector of covered.sectors.keys()) inode.dirty.delete(sector);
      throw error;
    }
    settle(inode, covered);
  }

  syncDirectory(rawPath: string): void {
    const path = normalizePath(rawPath);
    this.#beforeCall("syncDirectory", path);
    this.#durableNames = new Map(this.#names);
    this.#nameChanges = [];
  }

  rename(rawFrom: string, rawTo: string): void {
    const [from, to] = [normalizePath(rawFrom), normalizePath(rawTo)];
    this.#beforeCall("rename", from);
    const inode = this.#find(from);
    this.#change((names) => {
      names.delete(from);
      names.set(to, inode);
    });
  }

  remove(rawPath: string): void {
    const path = normalizePath(rawPath);
    this.#beforeCall("remove", path);
    this.freeBytes += this.#find(path).size;
    this.#change((names) => names.delete(path));
  }

  list(rawPath: string): string[] {
    const path = normalizePath(rawPath);
    this.#beforeCall("list", path);
    const prefix = `${path}/`;
    return [...this.#names.keys()].filter((name) => name.startsWith(prefix)).map((name) => name.slice(prefix.length));
  }

  exists(rawPath: string): boolean {
    const path = normalizePath(rawPath);
    this.#beforeCall("exists", path);
    return this.#names.has(path) || this.#directories.has(path);
  }

  createDirectory(rawPath: string): void {
    const path = normalizePath(rawPath);
    this.#beforeCall("createDirectory", path);
    this.#directories.add(path);
  }

  stat(rawPath: string): ReturnType<Disk["stat"]> {
    const path = normalizePath(rawPath);
    this.#beforeCall("stat", path);
    if (this.#directories.has(path)) return { kind: "directory", mode: 0o700, uid, bytes: 0 };
    const inode = this.#names.get(path);
    return inode === undefined ? undefined : { kind: "file", mode: 0o600, uid, bytes: inode.size };
  }

  #beforeCall(call: string, path: string): void {
    this.calls += 1;
    this.trace.push(call);
    if (this.failAt?.call === this.calls) throw diskError(this.failAt.code);
    const code = this.failIf?.(call, path);
    if (code !== undefined) throw diskError(code);
  }

  #change(change: NameChange): void {
    change(this.#names);
    this.#nameChanges.push(change);
  }

  #find(path: string): Inode {
    const inode = this.#names.get(path);
    if (inode === undefined) throw diskError("ENOENT");
    return inode;
  }

  #register(open: OpenFile): FileHandle {
    const handle = this.#nextHandle;
    this.#nextHandle += 1;
    this.#open.set(handle, open);
    return handle;
  }

  #opened(file: FileHandle): OpenFile {
    const open = this.#open.get(file);
    if (open === undefined) throw diskError("EBADF");
    // The file may have been renamed since it was opened.
    if (this.#names.get(open.path) !== open.inode) {
      for (const [path, inode] of this.#names) if (inode === open.inode) open.path = path;
    }
    return open;
  }
}

function newInode(): Inode {
  const empty = Buffer.alloc(0);
  return { data: empty, size: 0, durable: empty, durableSize: 0, isShared: true, dirty: new Set() };
}

function resize(inode: Inode, size: number): void {
  if (inode.data === inode.durable) inode.data = Buffer.from(inode.data);
  if (size > inode.data.length) {
    const larger = Buffer.alloc(Math.max(size, inode.data.length * 2));
    inode.data.copy(larger, 0, 0, inode.size);
    inode.data = larger;
  } else if (size < inode.size) inode.data.fill(0, size, inode.size);
  if (size > inode.size) markDirty(inode, inode.size, size);
  inode.size = size;
}

function markDirty(inode: Inode, start: number, end: number): void {
  if (end <= start) return;
  for (let at = Math.floor(start / simSectorBytes); at * simSectorBytes < end; at += 1) inode.dirty.add(at);
}

interface Snapshot {
  readonly size: number;
  readonly sectors: Map<number, Buffer>;
}

function snapshot(inode: Inode): Snapshot {
  const sectors = new Map<number, Buffer>();
  for (const sector of inode.dirty) sectors.set(sector, Buffer.from(sectorOf(inode.data, sector)));
  return { size: inode.size, sectors };
}

function settle(inode: Inode, { size, sectors }: Snapshot): void {
  if (sectors.size === 0 && size === inode.durableSize) return;
  if (inode.isShared || inode.durable.length < size) {
    inode.durable = Buffer.concat([inode.durable], Math.max(inode.durable.length, size));
    inode.isShared = false;
  }
  inode.durableSize = size;
  for (const [sector, bytes] of sectors) {
    bytes.copy(inode.durable, sector * simSectorBytes, 0, Math.max(0, size - sector * simSectorBytes));
    if (Buffer.compare(sectorOf(inode.data, sector), bytes) === 0) inode.dirty.delete(sector);
  }
}

function markDurable(inode: Inode): void {
  inode.durable = inode.data;
  inode.isShared = true;
  inode.durableSize = inode.size;
  inode.dirty.clear();
}

/** Returns a sector's bytes, zero-padded past the end of the buffer. */
function sectorOf(bytes: Buffer, sector: number): Buffer {
  const start = sector * simSectorBytes;
  const part = bytes.subarray(start, start + simSectorBytes);
  return part.length === simSectorBytes ? part : Buffer.concat([part], simSectorBytes);
}

function crashInode(inode: Inode, path: string, choice: CrashChoice): Inode {
  const isResized = inode.size !== inode.durableSize;
  const size = isResized && choice.size(path) === "old" ? inode.durableSize : inode.size;
  const after = newInode();
  after.size = size;
  if (isResized || inode.dirty.size > 0) {
    after.data = Buffer.alloc(size);
    inode.durable.copy(after.data, 0, 0, Math.min(size, inode.durableSize));
  } else {
    after.data = inode.durable.subarray(0, size);
    inode.isShared = true;
  }
  for (const sector of inode.dirty) {
    const start = sector * simSectorBytes;
    if (start >= size) continue;
    const fate = choice.sector(path, sector);
    if (fate === "new") sectorOf(inode.data, sector).copy(after.data, start);
    else if (fate === "garbage") garbage(sector).copy(after.data, start);
  }
  markDurable(after);
  return after;
}

/** Returns pseudorandom bytes, seeded by the sector number. */
function garbage(sector: number): Buffer {
  const bytes = Buffer.alloc(simSectorBytes);
  let state = (sector + 1) * 0x9e3779b1;
  for (let at = 0; at < bytes.length; at += 1) {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    bytes[at] = state >>> 24;
  }
  return bytes;
}

/** Normalizes the backslashes that `join` produces on Windows. */
function normalizePath(path: string): string {
  return process.platform === "win32" ? path.replaceAll("\\", "/") : path;
}
