/**
 * Keeps the default data directory off a file system that the next deploy discards. A directory that someone chose is
 * never questioned, so naming one is also how to accept the loss.
 */

import { existsSync, statfsSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { ignoreErrors, KronError } from "../primitives/errors.ts";

/** What the check reads from the machine. */
export interface Machine {
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** The file system that holds `path`, or undefined if there's no such file. */
  fileSystemOf(path: string): { readonly device: number; readonly isOverlay: boolean } | undefined;
}

interface Platform {
  readonly name: string;
  /** Set in a running instance. Those that a platform's CLI also sets on a laptop don't belong here. */
  readonly variables: readonly string[];
  /** Set where an emulator or a test run imitates an instance. */
  readonly unless?: string;
}

const platforms: readonly Platform[] = [
  { name: "Heroku", variables: ["DYNO"], unless: "HEROKU_TEST_RUN_ID" },
  { name: "Render", variables: ["RENDER_INSTANCE_ID"] },
  { name: "Fly.io", variables: ["FLY_MACHINE_ID"] },
  { name: "Railway", variables: ["RAILWAY_REPLICA_ID"] },
  {
    name: "Cloud Run",
    variables: ["K_SERVICE", "CLOUD_RUN_JOB", "CLOUD_RUN_WORKER_POOL"],
    unless: "FUNCTIONS_EMULATOR",
  },
];

/** Docker and Podman leave a file in a container. Kubernetes and ECS set a variable. */
const containerFiles = ["/.dockerenv", "/run/.containerenv"];
const containerVariables = ["KUBERNETES_SERVICE_HOST", "ECS_CONTAINER_METADATA_URI_V4"];

/** Linux's number for overlayfs. */
const overlayType = 0x794c7630;

const thisMachine: Machine = {
  get environment() {
    return process.env;
  },
  fileSystemOf(path) {
    if (!existsSync(path)) return undefined;
    return { device: statSync(path).dev, isOverlay: ignoreErrors(() => statfsSync(path).type) === overlayType };
  },
};

/** Call with the default data directory. Throws `KRON_DIR_UNUSABLE` if the next deploy is known to erase it. */
export function rejectEphemeralDirectory(dataDir: string, machine = thisMachine): void {
  const place = findPlatform(dataDir, machine) ?? findContainer(dataDir, machine);
  if (place === undefined) return;

  const message = `The default data directory ${dataDir} is ${place}, so the next deploy would erase its jobs`;
  throw new KronError("KRON_DIR_UNUSABLE", message, {
    hint:
      "Use PostgreSQL with the store option, or set KRON_HOME or dataDir to a directory on a persistent volume. " +
      "If this directory does persist, or its jobs are disposable, set KRON_HOME=.kron",
    details: { dataDir },
  });
}

function findPlatform(dataDir: string, { environment, fileSystemOf }: Machine): string | undefined {
  const platform = platforms.find(
    ({ variables, unless }) => variables.some((name) => environment[name]) && !(unless && environment[unless]),
  );
  if (platform === undefined) return undefined;

  // Some platforms mount the app's own directory, so only a volume at this very path is evidence of a disk.
  const volume = dataDir.replace(/([\\/]\.kron)[\\/]kron$/, "$1");
  const device = fileSystemOf(volume)?.device;
  const isVolume = device !== undefined && device !== fileSystemOf(dirname(volume))?.device;
  return isVolume ? undefined : `on ${platform.name}'s temporary file system`;
}

function findContainer(dataDir: string, { environment, fileSystemOf }: Machine): string | undefined {
  if (environment.NODE_ENV !== "production" || environment.CI) return undefined;

  const isContainer = containerVariables.some((name) => environment[name]) || containerFiles.some(fileSystemOf);
  let path = dataDir;
  while (fileSystemOf(path) === undefined && path !== dirname(path)) path = dirname(path);
  return isContainer && fileSystemOf(path)?.isOverlay ? "in the container's own layer, not on a volume" : undefined;
}
