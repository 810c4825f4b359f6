/** Provides two data directories, with one timer each, for docs/operations/backup.md. */

import type { PageSetup } from "../page-setup.ts";

export const setup: PageSetup = {
  async setUp(scratch) {
    for (const path of ["/var/lib/app/.kron", "old"]) {
      await scratch.run(`mkdir -p /backups/ && kron timer add nightly --cron "30 3 * * *" --data-dir ${path} -- true`);
    }
  },
  before: {
    "kron restore /backups/": async (scratch) => {
      await scratch.run("rm -r /var/lib/app/.kron");
    },
  },
};
