/**
 * The entry of a host process, which executes modules for a runtime. It connects to the runtime's socket and executes
 * the attempts that it is sent. When the connection or its standard input closes, it asks its attempts to stop, then
 * ends them by force.
 */

import { inspect } from "node:util";
import { IpcClient } from "../ipc/client.ts";
import type { Clock } from "../ports.ts";
import { systemClock, toDate } from "../system/system.ts";
import { attachMethod, takeHostSettings } from "./host-settings.ts";
import { ModulePool } from "./module-pool.ts";
import { threadEntry } from "./own-files.ts";
import { outputOfRemote, RemoteHost, RemoteOutput } from "./remote-host.ts";

/** The grace of attempts after the runtime has ended. */
const graceMs = 1_000;
/** Time to close the threads; then the process exits anyway. */
const closeMsMax = 1_000;
const memoryEveryMs = 1_000;

host().catch((error: unknown) => {
  process.stderr.write(`The host could not connect: ${inspect(error)}\n`);
  process.exit(1);
});

async function host(): Promise<void> {
  process.title = "kron host";
  const { dataDir, key, threads } = takeHostSettings(process.env);
  const clock = systemClock();
  const client = await IpcClient.connect(dataDir, { clock, name: "host" });
  const { link } = await client.link(attachMethod, { key });
  const output = new RemoteOutput(toDate);
  output.connect(link);
  const pool: ModulePool = new ModulePool({
    clock,
    output,
    threads,
    threadEntry: threadEntry(),
    baseDir: process.cwd(),
    outputOf: outputOfRemote,
    logger: output.logger(),
  });
  const remote = new RemoteHost(link, pool, { clock, graceMs, onOver: () => void end(pool, clock) });
  // systemd may send SIGTERM to all processes of a service, while runs still have time to finish. The runtime ends this input instead.
  process.on("SIGTERM", () => undefined);
  process.stdin.on("end", () => remote.stop()).on("error", () => remote.stop());
  process.stdin.resume();
  tellMemory(remote, clock);
  remote.ready();
}

function tellMemory(remote: RemoteHost, clock: Clock): void {
  remote.tellMemory(process.memoryUsage.rss());
  clock.wakeAfter(memoryEveryMs, () => tellMemory(remote, clock), false);
}

async function end(pool: ModulePool, clock: Clock): Promise<void> {
  clock.wakeAfter(closeMsMax, () => process.kill(process.pid, "SIGKILL"));
  await pool.close();
  process.exit(0);
}
