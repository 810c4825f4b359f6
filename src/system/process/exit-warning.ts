/** Reports an exit that cuts a drain short. Some frameworks exit as soon as their server has closed, with status 0. */

import type { Logger } from "../../ports.ts";

const interruptedExitCode = 130;
/** These share a listener, since any number of tasks and instances may be draining at once. */
const drains = new Set<{ readonly logger: Logger; readonly method: string }>();

/** Logs a warning if the process exits before the returned function is called. The app should await `method`. */
export function warnOnExit(logger: Logger, method: string): () => void {
  const drain = { logger, method };
  if (drains.size === 0) process.on("exit", onExit);
  drains.add(drain);

  return () => {
    drains.delete(drain);
    if (drains.size === 0) process.off("exit", onExit);
  };
}

function onExit(exitCode: number): void {
  const methodsByLogger = new Map(Array.from(drains, ({ logger, method }) => [logger, method]));
  for (const [logger, method] of methodsByLogger) {
    const hint = `Await ${method} before exiting, for example in your framework's close hook`;
    logger.warn(
      // Someone who pressed Ctrl-C chose not to wait.
      exitCode === interruptedExitCode ? {} : { hint },
      "The process exited while Kron was draining, so any unfinished runs were interrupted",
    );
  }
}
