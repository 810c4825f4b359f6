/**
 * Finds the data directory of a service installed by `kron install-service`, for commands that don't specify one.
 * Without this, they would create a new directory that no runtime is using.
 */

import { existsSync, lstatSync, readdirSync, readFileSync, realpathSync } from "node:fs";
import { homedir } from "node:os";
import { join, sep } from "node:path";
import { hasEndpoint } from "../../src/admin/presence.ts";
import type { Config } from "../../src/config/read-config.ts";
import { currentUid, dataDirectory } from "../../src/disk/ownership.ts";
import { ignoreErrors } from "../../src/primitives/errors.ts";
import { hostPath } from "../../src/system/process/host-path.ts";
import { shellQuote } from "../../src/text/shell.ts";
import type { CommandContext } from "../context.ts";
import { printable } from "../format/printable.ts";

/** The first line of every unit that we write starts with this. */
export const unitHeader = "# Written by kron install-service.";

/** Only a unit that's on a store has this line. Without the URL, its service would run from local files. */
export const storeCheckLine = `ExecStartPre=/bin/sh -c 'test -n "$$KRON_STORE"'`;

/** A service, as described by its unit file. */
export interface InstalledService {
  readonly name: string;
  readonly dataDir: string;
  readonly workingDirectory: string;
  /** Undefined for a user service. */
  readonly user: string | undefined;
  /** Whether its log is in PostgreSQL. */
  readonly hasStore?: boolean;
}

/** Returns the directory for user units or system units. */
export function unitDirectory(isUser: boolean): string {
  if (!isUser) return "/etc/systemd/system";
  return join(process.env.XDG_CONFIG_HOME || join(hostPath(homedir()), ".config"), "systemd", "user");
}

/**
 * Switches `context` to the configuration's data directory. If none is configured, an installed service's may be used
 * instead.
 */
export function withConfiguredDirectory(context: CommandContext, { dataDir, layers }: Config): CommandContext {
  const isDefaultDirectory = !layers.has("dataDir") && context.store === undefined;
  const configured = { ...context, dataDir, isDefaultDirectory, hasStoreService: false };
  return isDefaultDirectory ? withServiceDirectory(configured) : configured;
}

/**
 * Switches `context` from the default data directory to a service's, if `chooseService` finds one. Prints which
 * directory is in use.
 */
export function withServiceDirectory(context: CommandContext, { isQuiet = false } = {}): CommandContext {
  const { dataDir, output } = context;
  if (hasEndpoint(dataDir)) return context;

  const services = [true, false].flatMap(readServices);
  if (services.length === 0) return context;
  const own = services.find((candidate) => candidate.dataDir === dataDir);
  if (own !== undefined) return { ...context, hasStoreService: own.hasStore };

  const service = chooseService(services, process.cwd(), existsSync(dataDir));
  const suggestions = services.map(
    (candidate) => `--data-dir ${shellQuote(candidate.dataDir)} for the ${candidate.name} service`,
  );
  const note =
    service === undefined ? `using ${dataDir}; add ${suggestions.join(", or ")}` : formatServiceNote(service);
  if (!isQuiet && !output.options.isJson) output.message(`note: ${printable(note)}`);

  if (service === undefined) return context;
  // Resolve the path as the service's user, who may not be the current one.
  const owner = ownerOf(service);
  const resolved = owner === undefined ? service.dataDir : dataDirectory(service.dataDir, owner);
  return { ...context, dataDir: resolved, hasStoreService: service.hasStore };
}

/**
 * Picks the service whose working directory is `directory`. If `directory` has no data directory of its own, falls back
 * to the service in the nearest ancestor, and then to any service. A tie goes to the one named `kron`. Returns
 * undefined if it's still ambiguous.
 */
export function chooseService(
  services: readonly InstalledService[],
  directory: string,
  hasOwnDirectory: boolean,
): InstalledService | undefined {
  const containsDirectory = ({ workingDirectory }: InstalledService): boolean =>
    directory === workingDirectory || (!hasOwnDirectory && directory.startsWith(workingDirectory + sep));

  const ancestors = services.filter(containsDirectory);
  const longest = Math.max(...ancestors.map(({ workingDirectory }) => workingDirectory.length));
  const nearest = ancestors.filter(({ workingDirectory }) => workingDirectory.length === longest);
  const candidates = nearest.length > 0 || hasOwnDirectory ? nearest : services;
  return candidates.length === 1 ? candidates[0] : candidates.find(({ name }) => name === "kron");
}

function formatServiceNote(service: InstalledService): string {
  const { name, dataDir, user } = service;
  const belongsToOtherUser = user !== undefined && (ownerOf(service) ?? currentUid()) !== currentUid();
  const sudoHint = belongsToOtherUser ? `; only its user can connect: sudo -u ${shellQuote(user)} kron …` : "";
  return `using ${dataDir}, the data directory of the ${name} service${sudoHint}`;
}

function ownerOf({ dataDir }: InstalledService): number | undefined {
  // The service may never have started, or we may not have access to its directory.
  return ignoreErrors(() => lstatSync(dataDir).uid);
}

function readServices(isUser: boolean): InstalledService[] {
  try {
    const directory = unitDirectory(isUser);
    // Symlinks point to other programs' units.
    const files = readdirSync(directory, { withFileTypes: true }).filter(
      (entry) => entry.isFile() && entry.name.endsWith(".service"),
    );
    return files.flatMap(({ name }) => readService(directory, name, isUser) ?? []);
  } catch {
    // There is no systemd on this machine, or the user has no home directory.
    return [];
  }
}

/**
 * Parses a unit written by `renderSystemdUnit`. The data directory comes from the settings themselves, since users may
 * edit them.
 */
function readService(directory: string, file: string, isUser: boolean): InstalledService | undefined {
  try {
    const text = readFileSync(join(directory, file), "utf8").replaceAll("%%", "%");
    if (!text.startsWith(unitHeader)) return undefined;

    const value = (key: string): string | undefined => new RegExp(`^${key}=(.*)$`, "m").exec(text)?.[1];
    const words = (value("ExecStart")?.match(/"(?:\\.|[^"\\])*"|\S+/g) ?? []).map(unquote);
    const home = /^KRON_HOME=(.+)$/.exec(unquote(value("Environment") ?? ""))?.[1];
    const dataDir = home ?? (words.includes("--data-dir") ? words[words.indexOf("--data-dir") + 1] : undefined);
    if (dataDir === undefined) return undefined;

    const configured = value("WorkingDirectory") ?? "/";
    const workingDirectory = existsSync(configured) ? realpathSync(configured) : configured;
    const user = isUser ? undefined : (value("User") ?? "root");
    return {
      name: file.slice(0, -".service".length),
      dataDir,
      workingDirectory,
      user,
      hasStore: text.includes(storeCheckLine),
    };
  } catch {
    // Skip units that we can't read.
    return undefined;
  }
}

function unquote(word: string): string {
  const unescaped = (_: string, hex: string | undefined, character: string): string =>
    hex === undefined ? character : String.fromCharCode(Number.parseInt(hex, 16));
  return word
    .replace(/^"(.*)"$/, "$1")
    .replace(/\\(?:x([0-9a-f]{2})|(.))/g, unescaped)
    .replaceAll("$$", "$");
}
