/**
 * Finds the data directory of a service that `kron install-service` has written, for commands that were given none. Otherwise they would
 * make a new directory, in which nothing runs.
 */

import { existsSync, lstatSync, readdirSync, readFileSync, realpathSync } from "node:fs";
import { homedir } from "node:os";
import { join, sep } from "node:path";
import { hasEndpoint } from "../../src/admin/presence.ts";
import { dataDirectory, userOfProcess } from "../../src/journal/fs/ownership.ts";
import type { CommandContext } from "../context.ts";
import { printable, shellWord } from "../format/printable.ts";

/** How the units of Kron begin. */
export const unitMark = "# Written by kron install-service.";

/** What a unit says about its service. */
export interface InstalledService {
  readonly name: string;
  readonly dataDir: string;
  readonly workingDirectory: string;
  /** Undefined for a service of this user. */
  readonly user: string | undefined;
}

/** The folder of the units of this user, or of the system. */
export function unitDirectory(isUser: boolean): string {
  if (!isUser) return "/etc/systemd/system";
  return join(process.env.XDG_CONFIG_HOME || join(homedir(), ".config"), "systemd", "user");
}

/** `context`, whose directory is the default, with that of a service if `chooseService` finds one. Says which directory is used. */
export function atService(context: CommandContext, isQuiet = false): CommandContext {
  const { dataDir, output } = context;
  if (hasEndpoint(dataDir)) return context;
  const services = [true, false].flatMap(readServices);
  if (services.length === 0 || services.some((one) => one.dataDir === dataDir)) return context;
  const service = chooseService(services, process.cwd(), existsSync(dataDir));
  const others = services.map((one) => `--data-dir ${shellWord(one.dataDir)} for the service ${one.name}`);
  const note = service === undefined ? `using ${dataDir}; add ${others.join(", or ")}` : usingText(service);
  if (!isQuiet && !output.options.isJson) output.message(`note: ${printable(note)}`);
  if (service === undefined) return context;
  // The path is read as the service reads it, which may be another user.
  const owner = ownerOf(service);
  return { ...context, dataDir: owner === undefined ? service.dataDir : dataDirectory(service.dataDir, owner) };
}

/**
 * The service that a command in `folder` means: the one that works there. If there is no data directory in `folder`, also the one that works
 * in the nearest folder above, the only one, or the one with the name `kron`. Undefined if that is not clear.
 */
export function chooseService(
  services: readonly InstalledService[],
  folder: string,
  hasOwnDirectory: boolean,
): InstalledService | undefined {
  const isAbove = ({ workingDirectory }: InstalledService): boolean =>
    folder === workingDirectory || (!hasOwnDirectory && folder.startsWith(workingDirectory + sep));
  const above = services.filter(isAbove);
  const longest = Math.max(...above.map(({ workingDirectory }) => workingDirectory.length));
  const nearest = above.filter(({ workingDirectory }) => workingDirectory.length === longest);
  const fitting = nearest.length > 0 || hasOwnDirectory ? nearest : services;
  return fitting.length === 1 ? fitting[0] : fitting.find(({ name }) => name === "kron");
}

function usingText(service: InstalledService): string {
  const { name, dataDir, user } = service;
  const isOthers = user !== undefined && (ownerOf(service) ?? userOfProcess()) !== userOfProcess();
  const how = isOthers ? `; only its user can ask it: sudo -u ${shellWord(user)} kron …` : "";
  return `using ${dataDir}, the directory of the service ${name}${how}`;
}

function ownerOf({ dataDir }: InstalledService): number | undefined {
  try {
    return lstatSync(dataDir).uid;
  } catch {
    // The service has not been started yet, or its folder is closed to this user.
    return undefined;
  }
}

function readServices(isUser: boolean): InstalledService[] {
  try {
    const folder = unitDirectory(isUser);
    // Links lead to the units of other programs.
    const files = readdirSync(folder, { withFileTypes: true }).filter(
      (one) => one.isFile() && one.name.endsWith(".service"),
    );
    return files.flatMap(({ name }) => readService(folder, name, isUser) ?? []);
  } catch {
    // There is no systemd here, or this user has no home.
    return [];
  }
}

/** Undoes the quoting of `systemdUnit`. It reads `ExecStart=` itself, as people may change that line. */
function readService(folder: string, file: string, isUser: boolean): InstalledService | undefined {
  try {
    const text = readFileSync(join(folder, file), "utf8").replaceAll("%%", "%");
    if (!text.startsWith(unitMark)) return undefined;
    const value = (key: string): string | undefined => new RegExp(`^${key}=(.*)$`, "m").exec(text)?.[1];
    const words = (value("ExecStart")?.match(/"(?:\\.|[^"\\])*"|\S+/g) ?? []).map(unquoted);
    const dataDir = words.includes("--data-dir") ? words[words.indexOf("--data-dir") + 1] : undefined;
    if (dataDir === undefined) return undefined;
    const given = value("WorkingDirectory") ?? "/";
    const workingDirectory = existsSync(given) ? realpathSync(given) : given;
    const user = isUser ? undefined : (value("User") ?? "root");
    return { name: file.slice(0, -".service".length), dataDir, workingDirectory, user };
  } catch {
    // A unit that this user cannot read is not meant.
    return undefined;
  }
}

function unquoted(word: string): string {
  const unescaped = (_: string, hex: string | undefined, letter: string): string =>
    hex === undefined ? letter : String.fromCharCode(Number.parseInt(hex, 16));
  return word
    .replace(/^"(.*)"$/, "$1")
    .replace(/\\(?:x([0-9a-f]{2})|(.))/g, unescaped)
    .replaceAll("$$", "$");
}
