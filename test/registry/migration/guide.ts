/**
 * Checks a migration guide against the real library. A scenario quotes the guide, follows it on both the library (the
 * peer) and Kron, and compares what ran. Editing the quoted text fails the scenario, so the two change together.
 */

import { deepEqual, ok } from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { installPackages } from "../../../bench/peers/peers.ts";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { Kron, type KronOptions } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { scratchDirectory } from "../../bin/command-line.ts";
import { type Suite, suite } from "../../support/suite.ts";

/** Each side returns what it saw. Expect one result from `both`, or the `difference` that the guide states. */
export type Scenario = {
  /** Sentences, code, or whole rows such as `| a | b |`. Leave out padding, line breaks, and the syntax of links. */
  readonly quotes: readonly [string, ...string[]];
  readonly peer: (context: PeerContext) => unknown;
  readonly kron: (context: KronContext) => unknown;
} & ({ readonly both: unknown } | { readonly difference: { readonly peer: unknown; readonly kron: unknown } });

export interface PeerContext {
  /** Runs `cleanUp` when this side ends, even if it fails. The last one added runs first. */
  readonly defer: (cleanUp: () => unknown) => void;
}

export interface KronContext extends PeerContext {
  /** Starts at 2026-01-01T00:00Z. */
  readonly clock: VirtualClock;
  /** Creates an instance on `clock` and the scenario's data directory. To restart, shut it down and create another. */
  readonly create: (options?: KronOptions) => Kron;
  /** Like `create`, but also starts the instance. */
  readonly start: (options?: KronOptions) => Promise<Kron>;
}

export interface GuideSuite extends Suite {
  scenario(title: string, scenario: Scenario): void;
}

/** Creates the suite for a library that `docs/migrate/<page>.md` covers. */
export function guideSuite(library: string, page = library): GuideSuite {
  const test = suite(`migrating from ${library}`, 300_000);
  const text = toPlainText(readGuide(page));

  const scenario = (title: string, { quotes, peer, kron, ...expected }: Scenario): void =>
    test(title, async () => {
      for (const quote of quotes) ok(text.includes(toPlainText(quote)), `${page}.md no longer says: ${quote}`);

      const actual = { peer: await runSide(peer), kron: await runSide((context) => kron(withKron(context))) };
      deepEqual(actual, "both" in expected ? { peer: expected.both, kron: expected.both } : expected.difference);
    });
  return Object.assign(test, { scenario });
}

export function readGuide(page: string): string {
  return readFileSync(repositoryPath(`docs/migrate/${page}.md`), "utf8");
}

/** Installs `packages` and imports one. They're cached between runs, so give exact versions. */
export async function importPeer<Module>(packages: readonly string[], name: string): Promise<Module> {
  // Only a module in that directory can resolve the name.
  const importer = join(installPackages(packages), "import.mjs");
  writeFileSync(importer, "export const load = (name) => import(name);\n");
  return (await import(pathToFileURL(importer).href)).load(name);
}

async function runSide(side: (context: PeerContext) => unknown): Promise<unknown> {
  const cleanUps: (() => unknown)[] = [];
  try {
    return await side({ defer: (cleanUp) => void cleanUps.unshift(cleanUp) });
  } finally {
    for (const cleanUp of cleanUps) await cleanUp();
  }
}

function withKron({ defer }: PeerContext): KronContext {
  const clock = new VirtualClock();
  const dataDir = scratchDirectory();

  const create = (options?: KronOptions): Kron => {
    const kron = new Kron({ dataDir, clock, logger: false, ...options });
    defer(() => kron.shutdown({ drain: 0 }));
    return kron;
  };
  const start = async (options?: KronOptions): Promise<Kron> => {
    const kron = create(options);
    await kron.start();
    return kron;
  };
  return { defer, clock, create, start };
}

function toPlainText(markdown: string): string {
  return markdown.replace(/\[([^[\]]+)\]\([^()\s]+\)/g, "$1").replace(/\s+/g, " ");
}
