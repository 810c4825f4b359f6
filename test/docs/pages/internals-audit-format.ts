/** docs/internals/audit-format.md: a log to look at. */

import { readFileSync } from "node:fs";
import { repositoryPath } from "../../tooling/source-files.ts";
import type { PageSetup } from "../page-setup.ts";

/** The page's setting. */
export const setup: PageSetup = {
  async setUp(scratch) {
    scratch.write(".kron/kron.audit.jsonl", readFileSync(repositoryPath("test/golden/audit/kron.audit.jsonl"), "utf8"));
    await scratch.run("chmod 700 .kron");
  },
};
