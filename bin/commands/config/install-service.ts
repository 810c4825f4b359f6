/** `kron install-service`: writes a systemd service that keeps a runtime or an application running. */

import { spawnSync } from "node:child_process";
import { existsSync, lstatSync, mkdirSync, realpathSync, statSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { delimiter, dirname, isAbsolute, join, sep } from "node:path";
import type { Option } from "commander";
import { readMarks } from "../../../src/config/sync.ts";
import { sidecarName } from "../../../src/journal/fs/files.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { linkedDirectory, resolveLinked } from "../../../src/supervisor/linked-directory.ts";
import type { SuperviseOptions } from "../../../src/supervisor/supervise-options.ts";
import { type ConfigOptions, commandConfig } from "../../connect/command-config.ts";
import { unitDirectory, unitMark } from "../../connect/installed-services.ts";
import { type CommandContext, jsonVersion, type Options } from "../../context.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";
import { printable, shellWord } from "../../format/printable.ts";

type InstallServiceOptions = ConfigOptions &
  SuperviseOptions &
  Options<"name" | "exec" | "app" | "runAs", "user" | "dryRun" | "force">;

/** An option of `kron supervise`, which is passed on to the service. */
interface PassedOption {
  readonly option: Option;
  /** Whether `kron runtime start` lacks it. */
  readonly needsApp: boolean;
}

const namePattern = /^[A-Za-z0-9_][A-Za-z0-9_.-]{0,99}$/;

/** Writes the unit, or prints it. */
export async function installService(
  context: CommandContext,
  passed: readonly PassedOption[],
  args: readonly string[],
  options: InstallServiceOptions,
): Promise<void> {
  const unit = await unitOptions(context, passedWords(passed, options), args, options);
  const { name, isUser } = unit;
  const text = systemdUnit(unit);
  const path = join(unitDirectory(isUser), `${name}.service`);
  const { output } = context;
  const isWritten = options.dryRun !== true;
  if (isWritten) write(path, text, options.force === true);
  const next = nextSteps(unit);
  // The data directory is that of the service, not of this command.
  const head = { version: jsonVersion, command: context.name, name, isUser, path };
  if (output.options.isJson) {
    output.json({ ...head, ...(isWritten ? { outcome: "written", next } : { outcome: "would be written", text }) });
  } else if (isWritten) {
    output.line(`written: ${printable(path)}`);
    output.line(`data directory: ${printable(dataDirOf(unit))}`);
    if (unit.dataDir === undefined && existsSync(join(context.dataDir, sidecarName))) {
      const here = printable(shellWord(context.dataDir));
      output.message(`note: the service does not run the timers in ${here}; for these add --data-dir ${here} --force`);
    }
    output.line("next:");
    for (const step of next) output.line(`  ${printable(step)}`);
  } else output.line(text.trimEnd());
}

async function unitOptions(
  context: CommandContext,
  passed: readonly string[],
  args: readonly string[],
  options: InstallServiceOptions,
): Promise<UnitOptions> {
  const { name = "kron", user = false, app, runAs } = options;
  if (!namePattern.test(name)) {
    throw new CommandError(ExitCode.USAGE, `Expected --name of letters, digits, _ . and -, got "${printable(name)}"`);
  }
  if (runAs !== undefined && (user || !namePattern.test(runAs))) {
    throw new CommandError(ExitCode.USAGE, "Expected --run-as to name a user, and not together with --user");
  }
  if (app === undefined && args.length > 0) {
    const hint = `For an application: kron install-service --app ${printable(shellWord(args[0] ?? ""))}`;
    throw new CommandError(ExitCode.USAGE, "Expected --app with arguments", hint);
  }
  const work = app === undefined ? await runtimeWork(context, options) : await appWork(context, app, args, options);
  return {
    name,
    isUser: user,
    runAs: runAs ?? (user || work.appFolder === undefined ? undefined : ownerOf(work.workingDirectory)),
    ...work,
    command: [...program(options.exec), ...work.command, ...passed],
    args,
    killPath: ["/bin/kill", "/usr/bin/kill"].find((path) => existsSync(path)) ?? "/bin/kill",
  };
}

type Work = Pick<
  UnitOptions,
  "searchPath" | "command" | "workingDirectory" | "appFolder" | "drainMs" | "dataDir" | "hasCrontab"
>;

/** Checks the configuration now, as an error in it would prevent the start of the service. */
async function runtimeWork(context: CommandContext, options: InstallServiceOptions): Promise<Work> {
  const { file, drainMs, layers, dataDir, source } = await commandConfig(context, options);
  const command = ["runtime", "start", ...(file === undefined ? [] : ["--config", linked(file)])];
  const workingDirectory = linked(file === undefined ? "." : dirname(file));
  const isGiven = layers.get("dataDir") !== undefined;
  // Timers made from a crontab, or a configuration that was printed from one.
  const { name = "kron", user: isUser = false } = options;
  const sources = [source, ...readMarks(dataDirOf({ dataDir: isGiven ? dataDir : undefined, isUser, name })).keys()];
  const hasCrontab = sources.some((one) => one.startsWith("crontab "));
  return { command, workingDirectory, drainMs, dataDir: isGiven ? dataDir : undefined, hasCrontab };
}

/** Checks the options now, as `kron supervise` would. */
async function appWork(
  context: CommandContext,
  script: string,
  args: readonly string[],
  options: InstallServiceOptions,
): Promise<Work> {
  const { readSupervised } = await import("../process/supervise.ts");
  const { app, config } = await readSupervised(context, script, args, options);
  const folder = app.isCommand ? app.workingDirectory : appFolder(app.script, app.workingDirectory);
  return {
    command: ["supervise", app.script, ...(config.file === undefined ? [] : ["--config", linked(config.file)])],
    workingDirectory: folder,
    appFolder: writableFolder(folder),
    ...(app.isCommand && { searchPath: searchPathFor(app.script) }),
    // First the runs have this time, and then the app.
    drainMs: 2 * app.policy.stopTimeoutMs,
    dataDir: config.layers.has("dataDir") ? config.dataDir : undefined,
    hasCrontab: false,
  };
}

/** The `PATH` of systemd lacks the folders of nvm and pnpm. This one finds `command`, and the Node that runs now. */
function searchPathFor(command: string): string {
  const found = process.env.PATH?.split(delimiter).find((one) => isAbsolute(one) && existsSync(join(one, command)));
  const usual = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
  return [...new Set([dirname(process.execPath), linked(found ?? dirname(process.execPath)), ...usual])].join(":");
}

/** The project that `script` belongs to: the working directory if that is one, else the nearest one above it, else its own folder. */
function appFolder(script: string, here: string): string {
  const isProject = (folder: string): boolean => existsSync(join(folder, "package.json"));
  if (isProject(here) && script.startsWith(here + sep)) return here;
  for (let folder = dirname(script); folder !== dirname(folder); folder = dirname(folder)) {
    if (isProject(folder)) return folder;
  }
  return dirname(script);
}

/** The user for an app, which has to write in `folder`. It is root only if that is asked for. */
function ownerOf(folder: string): string {
  const { uid } = statSync(folder);
  if (uid === 0) {
    const hint = `Give the folder to a user (chown -R shop ${shellWord(folder)}), or add --run-as <user>; --run-as root allows root`;
    throw new CommandError(
      ExitCode.USAGE,
      `Expected a user for the app, as ${printable(folder)} belongs to root`,
      hint,
    );
  }
  const { status, stdout } = spawnSync("id", ["-nu", String(uid)], { encoding: "utf8" });
  return status === 0 ? stdout.trim() : String(uid);
}

/** The words for the options that were given. Paths become absolute, as the service may work in another folder. */
function passedWords(passed: readonly PassedOption[], options: InstallServiceOptions): string[] {
  // The unit gets no variables, and its time for a stop depends on this one.
  const given: Readonly<Record<string, unknown>> = { drain: process.env.KRON_DRAIN || undefined, ...options };
  return passed.flatMap(({ option, needsApp }) => {
    const { long = "", flags, negate } = option;
    const value = given[option.attributeName()];
    if (value === undefined || value === negate) return [];
    if (needsApp && options.app === undefined) throw new CommandError(ExitCode.USAGE, `Expected --app with ${long}`);
    if (typeof value === "boolean") return [long];
    const texts = [value].flat().map(String);
    return texts.map((text) => `${long}=${/<(path|file)>/.test(flags) ? linked(text) : text}`);
  });
}

/** The absolute path, by way of a link such as `current`. The service must not stay with the release of today. */
function linked(path: string): string {
  return resolveLinked(linkedDirectory(""), path);
}

/** systemd follows a link only when the service starts. The next release lies beside this one, and must be writable after a reload. */
function writableFolder(folder: string): string {
  return lstatSync(folder).isSymbolicLink() ? dirname(realpathSync(folder)) : folder;
}

/** The program to execute: the current `kron`, or another. */
function program(exec: string | undefined): string[] {
  if (exec === undefined) {
    return [process.execPath, linked(realpathSync(process.argv[1] ?? ""))];
  }
  if (isAbsolute(exec)) return [exec];
  const hint = "systemd does not use PATH: give the full path";
  throw new CommandError(ExitCode.USAGE, `Expected --exec to be an absolute path, got "${printable(exec)}"`, hint);
}

function write(path: string, text: string, force: boolean): void {
  try {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text, { flag: force ? "w" : "wx", mode: 0o644 });
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === "EEXIST") {
      throw new CommandError(ExitCode.FAILURE, `${printable(path)} exists already`, "Add --force to replace it");
    }
    const hint = code === "EACCES" ? "Run it as root, or add --user for a user service" : undefined;
    throw new CommandError(ExitCode.FAILURE, `Cannot write ${printable(path)}: ${message}`, hint);
  }
}

function nextSteps({ name, isUser, dataDir, runAs }: UnitOptions): string[] {
  const control = isUser ? "systemctl --user" : "systemctl";
  const owner = runAs === undefined ? "" : ` -o ${runAs}`;
  return [
    ...(dataDir === undefined || existsSync(dataDir) ? [] : [`install -d -m 0700${owner} ${shellWord(dataDir)}`]),
    `${control} daemon-reload`,
    `${control} enable --now ${name}.service`,
    `${control} status ${name}.service`,
    `journalctl ${isUser ? "--user " : ""}-u ${name}.service -f`,
    ...(isUser ? ["loginctl enable-linger    # so that it runs while you are not logged in"] : []),
  ];
}

/** The settings of a service. */
export interface UnitOptions {
  readonly name: string;
  readonly isUser: boolean;
  /** The program, absolute, and its arguments. */
  readonly command: readonly string[];
  /** The arguments of an application, which come after all options. */
  readonly args: readonly string[];
  readonly workingDirectory: string;
  /** The folder in which an application may write. */
  readonly appFolder?: string;
  /** `PATH`, if that of systemd is not enough. */
  readonly searchPath?: string;
  /** The data directory that the user has chosen; undefined for the default. */
  readonly dataDir: string | undefined;
  /** The user of a system service; undefined for root. */
  readonly runAs: string | undefined;
  /** How long the runtime waits for attempts when it stops. */
  readonly drainMs: number;
  /** The path of `kill`. */
  readonly killPath: string;
  /** Whether it has jobs of a crontab, which get the same rights as under cron. */
  readonly hasCrontab: boolean;
}

/** systemd creates the default of a system service. A user's has its full path, as `%S` differs between versions of systemd. */
function dataDirOf({ dataDir, isUser, name }: Pick<UnitOptions, "dataDir" | "isUser" | "name">): string {
  const states = isUser ? process.env.XDG_STATE_HOME || join(homedir(), ".local", "state") : "/var/lib";
  return dataDir ?? join(states, name);
}

/** Time for a stop in addition to the drain: attempts that are asked to stop, then killed, and the last checkpoint. */
const stopMarginSeconds = 20;
const watchdogSeconds = 30;

/**
 * The text of a systemd service (systemd.syntax(7), systemd.exec(5)), with the quoting that its values need:
 *
 * - `%` begins a specifier everywhere, so it is doubled;
 * - words of `ExecStart=` are in double quotes with escapes as in C, and `$` begins a variable in all but the first;
 * - `ReadWritePaths=` has quotes too, but knows no escapes besides `\\` and `\"`;
 * - `WorkingDirectory=` is the rest of the line as it is, and a backslash at its end would join the next line to it.
 */
export function systemdUnit(options: UnitOptions): string {
  const sections = [head(options), service(options), hardening(options), install(options)];
  return `${sections.map((lines) => lines.join("\n")).join("\n\n")}\n`;
}

/** A word of `ExecStart=`; `isProgram` for the first. Throws `KRON_OPTION_INVALID` if systemd refuses the path. */
export function execWord(text: string, isProgram: boolean): string {
  if (isProgram && /[\p{Cc}"'\\]/u.test(text)) {
    throw unwritable(text, "a program without quotes, backslashes and control characters in its path");
  }
  const escaped = text
    .replace(/[\\"]/g, "\\$&")
    .replace(/%/g, "%%")
    .replace(/\p{Cc}/gu, (letter) => `\\x${letter.charCodeAt(0).toString(16).padStart(2, "0")}`);
  const word = isProgram ? escaped : escaped.replace(/\$/g, "$$$$");
  return /^[\w@%+=:,./$-]+$/.test(word) ? word : `"${word}"`;
}

/** A path of `ReadWritePaths=`. Throws `KRON_OPTION_INVALID` for one with control characters. */
export function listedPath(path: string): string {
  refuseControls(path, "a path");
  const escaped = path.replace(/[\\"]/g, "\\$&").replace(/%/g, "%%");
  return /^[\w@%+=:,./-]+$/.test(escaped) ? escaped : `"${escaped}"`;
}

/** The value of `WorkingDirectory=`. Throws `KRON_OPTION_INVALID` for one that cannot be written as it is. */
export function plainPath(path: string): string {
  refuseControls(path, "a working directory");
  if (/^\s|[\s\\]$/u.test(path))
    throw unwritable(path, "a working directory without a backslash or a space at its end");
  return path.replace(/%/g, "%%");
}

function head({ name, isUser }: UnitOptions): string[] {
  return [
    `${unitMark} To change it, use systemctl edit, or run that again with --force.`,
    "",
    "[Unit]",
    `Description=Kron, timers and jobs (${name})`,
    // The service manager of a user has neither of these targets.
    ...(isUser ? [] : ["Wants=network-online.target", "After=network-online.target time-sync.target"]),
  ];
}

function service(options: UnitOptions): string[] {
  const { command, workingDirectory, dataDir, isUser, runAs, drainMs, killPath, name, hasCrontab } = options;
  const args = options.args.length === 0 ? [] : ["--", ...options.args];
  const words = [...command, "--data-dir", dataDirOf(options), ...args].map((word, at) => execWord(word, at === 0));
  return [
    "[Service]",
    "# The runtime reports when it is ready, reloads and stops, and that it still runs.",
    "Type=notify",
    ...(runAs === undefined && !isUser
      ? ["NotifyAccess=main"]
      : [
          "# Only root can report for the main process. Jobs could also do so, but have the same user.",
          "NotifyAccess=all",
        ]),
    `WatchdogSec=${watchdogSeconds}s`,
    `ExecStart=${words.join(" ")}`,
    `ExecReload=${killPath} -HUP $MAINPID`,
    `WorkingDirectory=${plainPath(workingDirectory)}`,
    ...(options.searchPath === undefined ? [] : [`Environment=${listedPath(`PATH=${options.searchPath}`)}`]),
    ...(hasCrontab ? ["# The same as cron sets for its jobs.", "EnvironmentFile=-/etc/environment"] : []),
    ...(runAs === undefined || isUser ? [] : [`User=${runAs}`]),
    ...(dataDir === undefined && !isUser ? [`StateDirectory=${name}`, "StateDirectoryMode=0700"] : []),
    "# After a crash, reading a very large journal takes a while.",
    "TimeoutStartSec=5min",
    `# Running work has ${Math.ceil(drainMs / 1_000)} s to finish (drain), then it is stopped. This must be longer.`,
    `TimeoutStopSec=${Math.ceil(drainMs / 1_000) + stopMarginSeconds}s`,
    ...(hasCrontab
      ? ["# The runtime stops its jobs. Background processes that @reboot jobs started continue.", "KillMode=process"]
      : ["# Only the runtime gets SIGTERM, and stops its jobs. Remaining processes are killed.", "KillMode=mixed"]),
    "Restart=on-failure",
    "RestartSec=2s",
    "# Starting again does not help with a wrong configuration or a damaged directory.",
    "RestartPreventExitStatus=2 6",
    "# Stopped, but some attempts took too long. They are retried.",
    "SuccessExitStatus=7",
  ];
}

function hardening({ isUser, dataDir, appFolder, hasCrontab }: UnitOptions): string[] {
  if (hasCrontab) {
    return [
      "# Jobs of a crontab can do the same as under cron: write files, use sudo, send mail.",
      "# To restrict them: ProtectSystem=strict with ReadWritePaths=, ProtectHome=read-only, PrivateTmp=yes, NoNewPrivileges=yes",
    ];
  }
  const writable = [appFolder, dataDir].flatMap((path) =>
    path === undefined ? [] : `ReadWritePaths=${listedPath(path)}`,
  );
  if (isUser) {
    return ["# Jobs cannot become another user. Remove this line for jobs that use sudo.", "NoNewPrivileges=yes"];
  }
  return [
    "# These limits also apply to jobs. To change them for yours: systemctl edit --full.",
    "# Jobs that use sudo or other setuid programs: NoNewPrivileges=no and RestrictSUIDSGID=no",
    "NoNewPrivileges=yes",
    "RestrictSUIDSGID=yes",
    "# The system is read-only. For jobs that write elsewhere: ReadWritePaths=/srv/backups, one line for each path",
    "ProtectSystem=strict",
    ...writable,
    "# Homes are read-only. For jobs that write there: ProtectHome=no, or ReadWritePaths= of that home",
    "ProtectHome=read-only",
    "# The service has its own /tmp. For jobs that share files there: PrivateTmp=no",
    "PrivateTmp=yes",
    "ProtectKernelTunables=yes",
    "ProtectKernelModules=yes",
    "ProtectControlGroups=yes",
    "RestrictRealtime=yes",
    "LockPersonality=yes",
    "# MemoryDenyWriteExecute= stays off: Node compiles while it runs.",
  ];
}

function install({ isUser }: UnitOptions): string[] {
  return ["[Install]", `WantedBy=${isUser ? "default.target" : "multi-user.target"}`];
}

function refuseControls(path: string, what: string): void {
  if (/\p{Cc}/u.test(path)) throw unwritable(path, `${what} without control characters`);
}

function unwritable(path: string, expected: string): KronError {
  return new KronError("KRON_OPTION_INVALID", `Expected ${expected}, got ${JSON.stringify(path)}`, {
    hint: "A unit of systemd cannot have such a path; use a link with a simpler name",
  });
}
