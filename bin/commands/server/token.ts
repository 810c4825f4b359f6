/** `kron token create | list | revoke`: change `kron.tokens.json`. A running server notices this by itself. */

import { fchmodSync, fstatSync } from "node:fs";
import { join } from "node:path";
import { checkDirectory } from "../../../src/admin/presence.ts";
import { parseDuration } from "../../../src/core/time/duration.ts";
import { formatInstant, parseInstant } from "../../../src/core/time/instant.ts";
import { prepareDirectory } from "../../../src/journal/fs/directory.ts";
import { openLocked } from "../../../src/journal/fs/lock.ts";
import { nodeDisk } from "../../../src/journal/fs/node-disk.ts";
import { didYouMean } from "../../../src/primitives/suggest.ts";
import type { Role } from "../../../src/server/auth/identity.ts";
import {
  makeSecret,
  type NewToken,
  noTokens,
  readEditable,
  type TokenEntry,
  tokenFileName,
  whyNoName,
  withoutToken,
  withToken,
  writeTokens,
} from "../../../src/server/auth/token-entries.ts";
import { systemClock, systemRandom } from "../../../src/system/system.ts";
import { pause } from "../../../src/system/waiting.ts";
import { counted } from "../../../src/text/format.ts";
import type { Tone } from "../../../src/text/palette.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";
import { answer, answerList } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import type { Cell, Column } from "../../format/table.ts";
import { type DisplayZone, displayZone, localTime } from "../../format/times.ts";

const columns: readonly Column[] = [
  { heading: "NAME", widthMin: 24, isId: true },
  { heading: "ROLE" },
  { heading: "TENANT", priority: 2 },
  { heading: "STATE" },
  { heading: "FROM", priority: 3 },
  { heading: "UNTIL", priority: 1 },
];

const stateTones: Readonly<Record<string, Tone>> = { valid: "good", expired: "dim" };

/** Makes a token and prints it. Standard output has nothing else, so that a script can read it. */
export async function tokenCreate(context: CommandContext, name: string, options: TokenCreateOptions): Promise<void> {
  const { dataDir, output, nowMs } = context;
  const token = readNewToken(name, options, nowMs());
  const keepOldMs = options.keepOld === undefined ? undefined : parseDuration(options.keepOld, "--keep-old");
  const path = join(dataDir, tokenFileName);
  const secret = makeSecret(systemRandom());
  keepOutputPrivate();
  const isFirst = await withTokensLocked(dataDir, () => {
    const found = readEditable(nodeDisk, path);
    writeTokens(nodeDisk, path, withToken(found ?? noTokens, token, secret, nowMs(), keepOldMs));
    return found === undefined;
  });
  answer(context, { name, role: token.role, tenant: token.tenant, token: secret }, () => {
    output.line(secret);
    output.message("kron: save this token: it is shown only once");
    if (isFirst) {
      output.message("kron: the server now accepts only tokens made like this, no longer the cluster token");
    }
  });
}

/** The shell creates the new file of `>` and lets everybody read it. */
function keepOutputPrivate(): void {
  const stdout = 1;
  try {
    const found = fstatSync(stdout);
    if (found.isFile() && found.size === 0) fchmodSync(stdout, 0o600);
  } catch {
    // The file belongs to another user, or there is no output.
  }
}

/** Lists the tokens of a directory. */
export async function tokenList(context: CommandContext): Promise<void> {
  const { dataDir, output, nowMs } = context;
  checkDirectory(dataDir);
  const entries = readEditable(nodeDisk, join(dataDir, tokenFileName))?.entries ?? [];
  const tokens = entries.map((entry) => {
    const { name, role, tenant, isPlain } = entry;
    const [notBefore, expiresAt] = [entry.notBeforeMs, entry.expiresAtMs].map(instantJson);
    return { name, role, tenant, state: stateOf(entry, nowMs()), notBefore, expiresAt, isPlain };
  });
  answerList(context, {}, ["tokens", tokens], "(no tokens)", () => {
    const zone = displayZone(context);
    return { columns, rows: entries.map((entry) => rowOf(entry, zone, nowMs())) };
  });
  const plain = entries.filter(({ isPlain }) => isPlain).length;
  const note = `note: the file holds ${counted(plain, "token")} as plain text; of new ones it keeps only a hash`;
  if (plain > 0) output.message(note);
}

/** Revokes all tokens with a name. */
export async function tokenRevoke(context: CommandContext, name: string): Promise<void> {
  const { dataDir, output } = context;
  checkDirectory(dataDir);
  const path = join(dataDir, tokenFileName);
  const { removed, left } = await withTokensLocked(dataDir, () => {
    const found = readEditable(nodeDisk, path) ?? noTokens;
    const without = withoutToken(found, name);
    if (without.removed === 0) throw unknownToken(name, found.entries);
    writeTokens(nodeDisk, path, without.tokens);
    return { removed: without.removed, left: without.tokens.entries.length };
  });
  answer(context, { name, removed }, () => output.line(`revoked ${counted(removed, "token")}`));
  const note = `note: now all requests are refused. Without ${tokenFileName}, the cluster token is valid again`;
  if (left === 0) output.message(note);
}

function rowOf(entry: TokenEntry, zone: DisplayZone, nowMs: number): Cell[] {
  const { name, role, tenant, notBeforeMs, expiresAtMs } = entry;
  const state = stateOf(entry, nowMs);
  const limits = [notBeforeMs, expiresAtMs].map((ms) => (Number.isFinite(ms) ? localTime(ms, zone) : "-"));
  return [name, role, tenant ?? "-", [state, stateTones[state] ?? "warn"], ...limits];
}

function stateOf({ notBeforeMs, expiresAtMs }: TokenEntry, nowMs: number): string {
  if (nowMs >= expiresAtMs) return "expired";
  return nowMs < notBeforeMs ? "not yet" : "valid";
}

function instantJson(ms: number): string | null {
  return Number.isFinite(ms) ? formatInstant(ms) : null;
}

function unknownToken(name: string, entries: readonly TokenEntry[]): CommandError {
  const names = entries.map((entry) => entry.name);
  const hint = didYouMean(name, names) ?? "`kron token list` shows all tokens";
  return new CommandError(ExitCode.NOT_FOUND, `There is no token "${printable(name)}"`, hint);
}

const lockName = "kron.tokens.lock";
const waitMsMax = 5_000;
const pauseMs = 50;

/** Calls `change` while no other process changes the tokens of `directory`, which is created if it is missing. */
async function withTokensLocked<Result>(directory: string, change: () => Result): Promise<Result> {
  prepareDirectory(directory, nodeDisk);
  // The file is left in place: removing it would let two processes each hold "the" lock.
  const path = join(directory, lockName);
  const clock = systemClock();
  const endMs = clock.monotonicMs() + waitMsMax;
  let file = openLocked(path);
  while (file === undefined) {
    if (clock.monotonicMs() > endMs) {
      throw new CommandError(ExitCode.LOCKED, `Expected to change the tokens, but ${printable(path)} is locked`);
    }
    await pause(clock, pauseMs);
    file = openLocked(path);
  }
  try {
    return change();
  } finally {
    nodeDisk.close(file);
  }
}

/** Options of `kron token create`. */
export type TokenCreateOptions = Options<"tenant" | "expires" | "notBefore" | "keepOld"> & {
  readonly role?: Role;
};

/** The settings of a new token, from the options at `nowMs`. Throws a `CommandError`, and errors of durations and instants. */
export function readNewToken(name: string, options: TokenCreateOptions, nowMs: number): NewToken {
  const { role, tenant = null, notBefore, expires } = options;
  for (const [what, text] of [
    ["the name", name],
    ["--tenant", tenant],
  ] as const) {
    const why = text === null ? undefined : whyNoName(text);
    if (why !== undefined) throw new CommandError(ExitCode.USAGE, `Expected ${what} to be short and visible: ${why}`);
  }
  if (role === undefined) {
    const hint = "Use --role reader, worker, operator or admin; docs/operations/tokens.md says what each can do";
    throw new CommandError(ExitCode.USAGE, "Expected --role", hint);
  }
  const notBeforeMs = notBefore === undefined ? undefined : readLater(notBefore, "--not-before", nowMs);
  const expiresAtMs = expires === undefined ? undefined : readLater(expires, "--expires", nowMs);
  if (expiresAtMs !== undefined && expiresAtMs <= Math.max(nowMs, notBeforeMs ?? nowMs)) {
    throw new CommandError(ExitCode.USAGE, "Expected --expires to be in the future, and after --not-before");
  }
  return { name, role, tenant, notBeforeMs, expiresAtMs };
}

function readLater(text: string, option: string, nowMs: number): number {
  // A number alone could be an instant as well as a duration.
  return /^\d{4}-|^\d+$/.test(text) ? parseInstant(text, option) : nowMs + parseDuration(text, option);
}
