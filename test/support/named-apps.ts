/** Starts `named-app.ts` processes. */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";

export const namedAppPath = fileURLToPath(new URL("./named-app.js", import.meta.url));

/** Kills whichever of its processes are left when it's disposed of. */
export class NamedApps implements Disposable {
  readonly #children: ChildProcess[] = [];

  async start(name: string, options: object, env: Readonly<Record<string, string>> = {}): Promise<ChildProcess> {
    const child = spawn(process.execPath, [namedAppPath, JSON.stringify(options)], {
      env: { ...process.env, KRON_PROCESS_NAME: name, ...env },
      stdio: ["ignore", "pipe", "inherit"],
    });
    this.#children.push(child);
    await Promise.race([once(child.stdout, "data"), once(child, "exit")]);
    if (child.exitCode !== null) throw new Error(`${name} exited before it was ready`);
    return child;
  }

  [Symbol.dispose](): void {
    for (const child of this.#children) child.kill("SIGKILL");
  }
}

export async function stopProcess(child: ChildProcess, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
  child.kill(signal);
  await once(child, "exit");
}
