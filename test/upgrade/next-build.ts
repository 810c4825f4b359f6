/**
 * Derives a second build from the shipped bundle, by patching in the steps that CONTRIBUTING.md lists for a new record,
 * option, and format.
 */

import { maxFormat } from "../../src/core/model/format.ts";
import { firstShapesFormat } from "../../src/core/model/record-shape.ts";
import { optionalPolicies } from "../../src/core/options/option-table.ts";
import { createPatchedBuild, type Patch } from "./patched-build.ts";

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
    this.#engine.logWriter.propose([Kind.${newRecord}]);
  }`;
const optionRow = `{ type: integer(1, 9), help: "", field: "${newOption}", logIndex: ${optionalPolicies.length + 3}, sinceFormat: ${nextFormat} }`;
const patches: readonly Patch[] = [
  [/var maxFormat = \d+;/, `var maxFormat = ${nextFormat};`],
  [/var policyOptions = \{/, `$& ${newOption}: ${optionRow},`],
  [/var Kind = \{(?=\s+RUNTIME_STARTED)/, `$& ${newRecord}: 127,`],
  [
    /var shapesByFormat = [^;]*;/,
    `$& while (shapesByFormat.length < ${nextFormat - firstShapesFormat}) shapesByFormat.push(shapesByFormat.at(-1));
    shapesByFormat[${nextFormat - firstShapesFormat}] = Object.assign([...shapesByFormat.at(-1)], parseShapes({ ${newRecord}: [] }));`,
  ],
  [/case Kind\.RUNTIME_STOPPED:(?=\s+state\.isRunning)/, `case Kind.${newRecord}: return accepted; $&`],
  [/if \(state\.format === maxFormat(?= \|\| monotonicMs)/, `${writeRecord} $&`],
  [/var formatUpgradeDelayMs = .*;/, `var formatUpgradeDelayMs = ${upgradeDelayMs};`],
];

/**
 * Installs the next build in a temporary directory, and returns the directory that has its `index.js` and `kron.js`.
 */
export function createNextBuild(): string {
  return createPatchedBuild(patches);
}
