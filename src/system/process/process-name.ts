/** The names by which people know this process, its host and its user. docs/guide/search.md says how to set them. */

import { hostname, userInfo } from "node:os";
import { basename, dirname, extname } from "node:path";
import type { ProcessName } from "../../core/views/views.ts";

/** What a process knows about itself. */
type Own = Pick<NodeJS.Process, "env" | "argv" | "argv0" | "title" | "platform" | "pid">;

/** Variables in which platforms name the service of a container. */
const serviceVariables = [
  "NODE_NAME",
  "DYNO",
  "FLY_APP_NAME",
  "K_SERVICE",
  "RAILWAY_SERVICE_NAME",
  "RENDER_SERVICE_NAME",
];

/** The id of a container, or a UUID. */
const numberPattern = /^[0-9a-f]{12}[0-9a-f]*$|^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

/** The name of this process and of its host. */
export function processName(own: Own = process, host = hostname()): ProcessName {
  return { name: own.env.KRON_PROCESS_NAME || nameOf(own), host: hostOf(own, host), pid: own.pid };
}

/** `ada@web-1`: the user of this process, also behind sudo. */
export function userName(): string {
  const { env } = process;
  return `${env.SUDO_USER || accountName()}@${hostOf(process, hostname())}`.slice(0, 100);
}

function accountName(): string {
  try {
    return userInfo().username;
  } catch {
    // A container may run with a user number that has no name.
    return process.env.USER || `user ${process.getuid?.()}`;
  }
}

function nameOf({ env, argv, argv0, title, platform }: Own): string {
  if (env.pm_id !== undefined && env.name) return env.name;
  // On Windows the title is that of the console.
  if (platform !== "win32" && title && !argv0.includes(title) && !title.includes(basename(argv0))) return title;
  const [, script = argv0] = argv;
  const file = basename(script, extname(script));
  const project = env.npm_package_name;
  if (["index", "main"].includes(file))
    return project || basename(dirname(script).replace(/[\\/](dist|build|src|lib)$/, "")) || file;
  return project && project !== file ? `${project}/${file}` : file;
}

function hostOf({ env }: Own, host: string): string {
  if (env.KRON_HOST_NAME) return env.KRON_HOST_NAME;
  return (numberPattern.test(host) && serviceVariables.map((name) => env[name]).find(Boolean)) || host;
}
