/** docs/guide/notifications.md: its hooks are a server of the test. */

import { HookServer } from "../../support/hook-server.ts";
import type { PageSetup } from "../page-setup.ts";

/** The work of the first timer. */
export async function importStock(): Promise<void> {
  // What it does is the application's business.
}

/** The page's setting. */
export const setup: PageSetup = {
  async setUp(scratch) {
    const { url } = await HookServer.start();
    await scratch.run(`export SLACK_URL=${url} HEARTBEAT_URL=${url}`);
  },
};
