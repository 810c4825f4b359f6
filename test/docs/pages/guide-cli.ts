/** Provides a config file for docs/guide/cli.md. */

import type { PageSetup } from "../page-setup.ts";

export const setup: PageSetup = {
  setUp(scratch) {
    scratch.write(
      "/etc/kron/kron.config.mjs",
      'export default { timers: { tick: { every: "1h", command: ["true"] } } };\n',
    );
  },
  longRunning: { "kron runtime start": /ready/ },
};
