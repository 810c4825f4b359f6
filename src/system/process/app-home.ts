/**
 * Tells a supervised app's threads and forks where its data directory is. `KRON_HOME` would do that too, but everything
 * that the app starts would inherit it, including a deploy script for some other app.
 */

import { ignoreErrors } from "../../primitives/errors.ts";

/** The environment variable that holds an `AppHome` as JSON. */
export const appHomeVariable = "KRON_APP_HOME";

interface AppHome {
  readonly dataDir: string;
  /** The app's process and working directory. Sharing either one makes a thread or process a part of the app. */
  readonly pid: number;
  readonly directory: string | undefined;
}

/** Records that this process is a supervised app. */
export function publishAppHome(dataDir: string): void {
  const home: AppHome = { dataDir, pid: process.pid, directory: workingDirectory() };
  process.env[appHomeVariable] = JSON.stringify(home);
}

/** Returns the supervisor's data directory, if this process is a part of its app. */
export function findAppHome(): string | undefined {
  const text = process.env[appHomeVariable];
  const home = text === undefined ? undefined : ignoreErrors((): AppHome | null => JSON.parse(text));
  return home && (home.pid === process.pid || home.directory === workingDirectory()) ? home.dataDir : undefined;
}

function workingDirectory(): string | undefined {
  // A deploy may have deleted it.
  return ignoreErrors(() => process.cwd());
}
