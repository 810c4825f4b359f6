/** An app in its own process, for tests that kill a leader in the middle of something. */

import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { until } from "../../scripts/harness/deadline.ts";
import { isKronError, type Kron, type KronOptions } from "../support/shipped.ts";

/** What a call resolves to if its app is killed first. */
export const noAnswer = "KRON_OUTCOME_UNKNOWN";

type Methods = Readonly<Record<string, (id: string) => Promise<unknown>>>;

export class KillableApp<AppMethods extends Methods> {
  readonly #child: ChildProcess;
  readonly #exited: Promise<unknown>;
  readonly #pending: ((result: unknown) => void)[] = [];

  /** `script` gets `callsPath` and `options` as its arguments, and calls `serve`. */
  constructor(script: string, callsPath: string, options: KronOptions) {
    this.#child = fork(new URL(script, import.meta.url), [callsPath, JSON.stringify(options)], {
      env: { ...process.env, KRON_LOG_LEVEL: "silent" },
    });
    this.#child.on("message", ([callId, result]: [number, unknown]) => this.#pending[callId]?.(result));
    this.#exited = once(this.#child, "exit");
  }

  /** Resolves to the method's result, or to its error's code. */
  call(name: keyof AppMethods | "isLeader", id = ""): Promise<unknown> {
    const answer = new Promise((resolve) => {
      this.#child.send([this.#pending.push(resolve) - 1, name, id], () => undefined);
    });
    return Promise.race([answer, this.#exited.then(() => noAnswer)]);
  }

  async kill(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#exited;
  }
}

export function findLeader<AppMethods extends Methods>(
  apps: readonly KillableApp<AppMethods>[],
): Promise<KillableApp<AppMethods>> {
  return until(
    async () => apps[(await Promise.all(apps.map((app) => app.call("isLeader")))).indexOf(true)],
    "there is a leader",
  );
}

/** Call in the app's process. Starts Kron, and answers the test's calls. */
export function serve(kron: Kron, methods: Methods): void {
  const isLeader = async () => /^kron_leader 1$/m.test(await kron.metrics({ maxTimers: 0 }));
  const started = kron.start();

  process.on("disconnect", () => process.exit(1));
  process.on("message", async ([callId, name, id]: [number, string, string]) => {
    await started;
    const result = await (methods[name] ?? isLeader)(id).catch((error: unknown) => {
      if (isKronError(error)) return error.code;
      throw error;
    });
    process.send?.([callId, result]);
  });
}
