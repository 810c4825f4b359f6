/** `kron dev`: a supervisor that watches the project, with text logs and the dashboard of `kron ui --allow-changes`. */

import { KronError } from "../../../src/primitives/errors.ts";
import type { SuperviseOptions } from "../../../src/supervisor/supervise-options.ts";
import type { LoopbackDashboard } from "../../../src/ui/on-loopback.ts";
import type { ConfigOptions } from "../../connect/command-config.ts";
import type { CommandContext, Options } from "../../context.ts";
import type { ExitCodeValue } from "../../exit-codes.ts";
import { supervise } from "./supervise.ts";
import { parsePort, serveDashboard } from "./ui.ts";
import { createDashboardSource, type DashboardSource } from "./ui-source.ts";

/** Runs `script` and the dashboard until the supervisor is stopped. */
export async function dev(
  context: CommandContext,
  script: string,
  args: readonly string[],
  options: SuperviseOptions & ConfigOptions & Options<"port">,
): Promise<ExitCodeValue> {
  const port = parsePort(options.port);
  process.env.KRON_LOG_FORMAT ||= "text";

  let source: DashboardSource | undefined;
  let server: LoopbackDashboard | undefined;
  try {
    return await supervise(context, script, args, { ...options, watch: "project" }, async (dataDir) => {
      const running = { ...context, dataDir };
      // Never fall back to the files, which this process has open for writing.
      source = createDashboardSource(running, () =>
        Promise.reject(new KronError("KRON_UNREACHABLE", "Kron isn't responding")),
      );
      server = await serveDashboard(running, source, { port, canChange: true });
    });
  } finally {
    await server?.close();
    await source?.close();
  }
}
