/**
 * Loads the reference implementation: the core of `@coaty/consensus.raft` (Apache-2.0), a third-party port of
 * etcd-io/raft. We download it at test time instead of depending on it, because the package pulls in a database and a
 * messaging framework. Its core only needs two stubs.
 */

import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";

const packageName = "@coaty/consensus.raft@1.0.0";

/** The fields of an entry that we compare. */
export interface ReferenceEntry {
  readonly term: number;
  readonly index: number;
  readonly data: string | null;
}

/** A message. We only need its routing fields. */
export interface ReferenceMessage {
  readonly from: string;
  readonly to: string;
}

/** The reference implementation's storage. */
export interface ReferenceStorage {
  ents: readonly ReferenceEntry[];
  readonly snapshot: { metadata: { confState: { voters: readonly string[] } } };
  Append(entries: readonly ReferenceEntry[]): void;
  SetHardState(state: ReferenceHardState): void;
}

interface ReferenceHardState {
  isEmptyHardState(): boolean;
}

interface ReferenceReady {
  readonly hardState: ReferenceHardState;
  readonly entries: readonly ReferenceEntry[];
  readonly messages: readonly ReferenceMessage[];
  readonly committedEntries: readonly ReferenceEntry[];
}

/** The parts of a node that we use. */
export interface ReferenceNode {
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
  step(message: ReferenceMessage): unknown;
  hasReady(): boolean;
  ready(): ReferenceReady;
  advance(ready: ReferenceReady): void;
}

/** The exports that we use. */
export interface ReferenceCore {
  readonly RawNode: { NewRawNode(config: object): ReferenceNode };
  readonly RaftConfig: new (fields: object) => object;
  readonly MemoryStorage: { NewMemoryStorage(): ReferenceStorage };
}

/** Downloads the package and loads its core. Returns undefined if the download fails. */
export function loadReferenceCore(): ReferenceCore | undefined {
  const directory = mkdtempSync(join(tmpdir(), "kron-reference-core-"));
  try {
    return unpack(directory) ? load(join(directory, "package")) : undefined;
  } finally {
    rmSync(directory, { recursive: true });
  }
}

function unpack(directory: string): boolean {
  const run = (program: string, ...args: string[]): string =>
    execFileSync(program, args, {
      cwd: directory,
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

function load(root: string): ReferenceCore {
  const put = (path: string, text: string): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  };
  put("non-ported/raft-controller.js", "exports.emptyRaftData = null;");
  put("node_modules/debug/index.js", "const log = () => {}; log.extend = () => log; module.exports = () => log;");
  const require = createRequire(join(root, "package.json"));
  return { ...require("./ported/rawnode.js"), ...require("./ported/raft.js"), ...require("./ported/storage.js") };
}
