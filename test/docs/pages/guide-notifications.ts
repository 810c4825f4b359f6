/** Points the webhooks in docs/guide/notifications.md at a local test server. */

import { HookServer } from "../../support/hook-server.ts";
import type { PageSetup } from "../page-setup.ts";

/** The first timer's handler. */
export async function importStock(): Promise<void> {
  // Stub.
}

export const setup: PageSetup = {
  async setUp(scratch) {
    const { url } = await HookServer.start();
    await scratch.run(`export SLACK_URL=${url} HEARTBEAT_URL=${url}`);
  },
};
