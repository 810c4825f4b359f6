/**
 * Derives a second build from the shipped bundle, by patching in the steps that CONTRIBUTING.md lists for a new record,
 * option, and format.
 */

import assert from "node:assert/strict";
import { cpSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { maxFormat, minFormat } from "../../src/core/model/format.ts";
import { optionalPolicies } from "../../src/core/options/option-table.ts";
import { freshDirectory } from "../support/runtimes.ts";

/** The next build's leader writes this record once a second, as soon as the format allows it. */
export const newRecord = "RUNTIME_NOTED";

/** An integer option that only the next format has. */
export const newOption = "weight";

/** Replaces the usual minute that a new leader waits before upgrading the format. */
export const upgradeDelayMs = 15_000;

const nextFormat = maxFormat + 1;
const writeRecord = `
  if (state.format >= ${nextFormat} && !(this.notedAtMs > monotonicMs - 1000)) {
    this.notedAtMs = monotonicMs;
    logWriter.propose([Kind.${newRecord}]);
  }`;
const optionRow = `{ type: integer(1, 9), help: "", field: "${newOption}", logIndex: ${optionalPolicies.length + 3}, sinceFormat: ${nextFormat} }`;
const patches: readonly (readonly [find: RegExp, replacement: string])[] = [
  [/var maxFormat = \d+;/, `var maxFormat = ${nextFormat};`],
  [/var policyOptions = \{/, `$& ${newOption}: ${optionRow},`],
  [/var Kind = \{(?=\s+RUNTIME_STARTED)/, `$& ${newRecord}: 127,`],
  [
    /var shapesByFormat = .*;/,
    `$& while (shapesByFormat.length < ${nextFormat - minFormat}) shapesByFormat.push(shapesByFormat.at(-1));
    shapesByFormat[${nextFormat - minFormat}] = Object.assign([...shapesByFormat.at(-1)], parseShapes({ ${newRecord}: [] }));`,
  ],
  [/case Kind\.RUNTIME_STOPPED:(?=\s+state\.isRunning)/, `case Kind.${newRecord}: return accepted; $&`],
  [/if \(state\.format === maxFormat/, `${writeRecord} $&`],
  [/var formatUpgradeDelayMs = .*;/, `var formatUpgradeDelayMs = ${upgradeDelayMs};`],
];

/**
 * Installs the next build in a temporary directory, and returns the directory that has its `index.js` and `kron.js`.
 */
export function createNextBuild(): string {
  const root = freshDirectory();
  for (const path of ["dist/lib", "package.json"]) cpSync(repositoryPath(path), join(root, path), { recursive: true });
  symlinkSync(repositoryPath("node_modules"), join(root, "node_modules"));
  const directory = join(root, "dist/lib");
  const paths = readdirSync(directory).flatMap((name) => (name.endsWith(".js") ? join(directory, name) : []));
  for (const [find, replacement] of patches) {
    const [path, ...others] = paths.filter((path) => find.test(readFileSync(path, "utf8")));
    assert.ok(path !== undefined && others.length === 0, `${find} must match exactly one file in the bundle`);
    writeFileSync(path, readFileSync(path, "utf8").replace(find, replacement));
  }
  return directory;
}
