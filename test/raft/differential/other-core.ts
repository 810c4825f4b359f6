/**
 * Loads the reference implementation: the core of `@coaty/consensus.raft` (Apache-2.0), a third-party port of etcd-io/raft. We download it
 * at test time instead of depending on it, because the package pulls in a database and a messaging framework. Its core only needs two
 * stubs.
 */

import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";

const packageName = "@coaty/consensus.raft@1.0.0";

/** The fields of an entry that we compare. */
export interface OtherEntry {
  readonly term: number;
  readonly index: number;
  readonly data: string | null;
}

/** A message. We only need its routing fields. */
export interface OtherMessage {
  readonly from: string;
  readonly to: string;
}

/** The reference implementation's storage. */
export interface OtherStorage {
  ents: readonly OtherEntry[];
  readonly snapshot: { metadata: { confState: { voters: readonly string[] } } };
  Append(entries: readonly OtherEntry[]): void;
  SetHardState(state: OtherHardState): void;
}

interface OtherHardState {
  isEmptyHardState(): boolean;
}

interface OtherReady {
  readonly hardState: OtherHardState;
  readonly entries: readonly OtherEntry[];
  readonly messages: readonly OtherMessage[];
  readonly committedEntries: readonly OtherEntry[];
}

/** The parts of a node that we use. */
export interface OtherNode {
  readonly raft: {
    readonly term: number;
    readonly vote: string;
    readonly lead: string;
    readonly state: number;
    readonly raftLog: { readonly committed: number };
  };
  campaign(): unknown;
  propose(data: string): unknown;
  tick(): void;
  transferLeader(id: string): void;
  step(message: OtherMessage): unknown;
  hasReady(): boolean;
  ready(): OtherReady;
  advance(ready: OtherReady): void;
}

/** The exports that we use. */
export interface OtherCore {
  readonly RawNode: { NewRawNode(config: object): OtherNode };
  readonly RaftConfig: new (fields: object) => object;
  readonly MemoryStorage: { NewMemoryStorage(): OtherStorage };
}

/** Downloads the package and loads its core. Returns undefined if the download fails. */
export function loadOtherCore(): OtherCore | undefined {
  const folder = mkdtempSync(join(tmpdir(), "kron-other-core-"));
  try {
    return unpack(folder) ? load(join(folder, "package")) : undefined;
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function unpack(folder: string): boolean {
  const run = (program: string, ...args: string[]): string =>
    execFileSync(program, args, {
      cwd: folder,
      encoding: "utf8",
      stdio: ["ignore", "pipe", "ignore"],
      timeout: 60_000,
    });
  try {
    run("tar", "-xzf", run("npm", "pack", "--silent", packageName).trim());
    return true;
  } catch {
    return false;
  }
}

function load(root: string): OtherCore {
  const put = (path: string, text: string): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  };
  put("non-ported/raft-controller.js", "exports.emptyRaftData = null;");
  put("node_modules/debug/index.js", "const say = () => {}; say.extend = () => say; module.exports = () => say;");
  const require = createRequire(join(root, "package.json"));
  return { ...require("./ported/rawnode.js"), ...require("./ported/raft.js"), ...require("./ported/storage.js") };
}
