/** Provides a sample audit log for docs/internals/audit-format.md. */

import { readFileSync } from "node:fs";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import type { PageSetup } from "../page-setup.ts";

export const setup: PageSetup = {
  async setUp(scratch) {
    scratch.write(".kron/kron.audit.jsonl", readFileSync(repositoryPath("test/golden/audit/kron.audit.jsonl"), "utf8"));
    await scratch.run("chmod 700 .kron");
  },
};
