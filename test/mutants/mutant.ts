import { readFileSync } from "node:fs";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";

/** A deliberate one-line bug. If the tests miss it, they'd miss the real mistake too. */
export interface Mutant {
  readonly bug: string;
  /** The source file, relative to the repository. */
  readonly file: string;
  /** If `from` isn't unique, some unique text that leads up to it. */
  readonly after?: string;
  /** The source text to replace. */
  readonly from: string;
  /** Defaults to `undefined`, which removes a call. */
  readonly to?: string;
  readonly killedBy: Killer;
}

/** A test that `.ci/run` runs: its file under `test/`, without `.test.ts`, and part of its title. */
export type Killer = readonly [file: string, title: string];

/** Returns the mutant's source file with the bug in it. Throws unless the mutant matches exactly one place. */
export function mutateSource({ bug, file, from, after = from, to = "undefined" }: Mutant): string {
  const source = readFileSync(repositoryPath(file), "utf8");
  const start = source.indexOf(from, source.indexOf(after));
  if (source.split(after).length !== 2 || start === -1)
    throw new Error(`The mutant "${bug}" no longer matches one place in ${file}. Update it in test/mutants`);

  // Run together with a name, the default would only be a ReferenceError, which any test catches.
  if (to === "undefined" && from !== from.trim()) throw new Error(`The mutant "${bug}" needs a \`to\`, such as ""`);

  return source.slice(0, start) + to + source.slice(start + from.length);
}
