/** `kron logs`: prints the last lines of a supervised app's output, and with `-f` new ones. */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { followLog } from "../../src/logs/run-log-reader.ts";
import { systemClock } from "../../src/system/system.ts";
import { type CommandContext, type Options, readCount } from "../context.ts";
import { CommandError, ExitCode } from "../exit-codes.ts";
import { printable } from "../text/printable.ts";
import { logRenderer } from "./log-renderers.ts";
import { checkDirectory } from "./offline/directory-checks.ts";

/** Exits with 3 if there is no output. */
export async function appLogs(
  context: CommandContext,
  { limit, follow = false }: Options<"limit", "follow">,
): Promise<void> {
  const { dataDir, output } = context;
  checkDirectory(dataDir);
  const lines = readCount(limit, "--limit", 20, 0, 1_000_000);
  const path = join(dataDir, "logs", "app.log");
  if (!follow && !existsSync(path)) {
    throw new CommandError(
      ExitCode.NOT_FOUND,
      `There is no output of an app in ${printable(dataDir)}`,
      "Start the app with kron supervise; kron run logs <timer> shows the output of runs",
    );
  }
  const renderer = logRenderer(output);
  for await (const bytes of followLog(path, { clock: systemClock(), lines, isOver: () => !follow })) {
    renderer.show({ kind: "output", bytes: withoutPriorities(bytes) });
  }
  renderer.end();
}

/** Removes prefixes such as `<4>`, which only the journal of systemd reads. */
function withoutPriorities(bytes: Uint8Array): Uint8Array {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
  return Buffer.from(text.replaceAll(/^<[0-7]>/gm, ""), "latin1");
}
