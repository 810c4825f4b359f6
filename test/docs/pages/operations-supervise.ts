/** docs/operations/supervise.md: an application. */

import type { PageSetup } from "../page-setup.ts";

const app = `
import { kron } from "kron-scheduler";
await kron.schedule("report", { every: "1h" }, () => undefined);
await kron.start();
`;

/** The page's setting. */
export const setup: PageSetup = {
  setUp: (scratch) => scratch.write("app.js", app),
  stays: { "kron supervise app.js": /ready/ },
};
