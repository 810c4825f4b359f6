/**
 * A damaged LMDB file is either rejected or reads back correctly. It never crashes the process that uses it.
 * lmdb-damage.campaign.test.ts tries more of them.
 */

import { equal, ok } from "node:assert/strict";
import { suite } from "../../support/suite.ts";
import { tryDamage } from "../damage-trial.ts";

const test = suite("lmdb damage");

test("files that the checker accepts neither crash LMDB nor give wrong values", async () => {
  const { refused, accepted, trouble } = await tryDamage(1, 300, 6);
  equal(trouble, undefined);
  ok(refused > 0 && accepted > 0, `${refused} refused, ${accepted} accepted`);
});

test.run();
