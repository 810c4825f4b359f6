/**
 * A damaged LMDB file must either be rejected or read back correctly, and must never crash the process that uses it.
 * lmdb-damage.campaign.test.ts tries many more files.
 */

import { ok, strictEqual } from "node:assert/strict";
import { suite } from "../../support/suite.ts";
import { runDamageTrial } from "../damage-trial.ts";

const test = suite("lmdb damage");

test("files that pass verification never crash LMDB or return wrong values", async () => {
  const { rejected, accepted, failure } = await runDamageTrial(1, 300, 6);
  strictEqual(failure, undefined);
  ok(rejected > 0 && accepted > 0, `${rejected} rejected, ${accepted} accepted`);
});

test.run();
