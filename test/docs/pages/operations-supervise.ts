/** Provides an app to supervise for docs/operations/supervise.md. */

import type { PageSetup } from "../page-setup.ts";

const app = `
import { kron } from "kron-scheduler";
await kron.schedule("report", { every: "1h" }, () => undefined);
await kron.start();
`;

export const setup: PageSetup = {
  setUp: (scratch) => scratch.write("app.js", app),
  longRunning: { "kron supervise app.js": /ready/ },
};
