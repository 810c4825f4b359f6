/** `kron token create`, `list` and `revoke`. They work on `kron.tokens.json`, which a running server reloads automatically. */

import { fchmodSync, fstatSync } from "node:fs";
import { join } from "node:path";
import { checkDirectory } from "../../../src/admin/presence.ts";
import type { Role } from "../../../src/core/state/tokens.ts";
import { parseDuration } from "../../../src/core/time/duration.ts";
import { formatInstant, parseInstant } from "../../../src/core/time/instant.ts";
import { prepareDirectory } from "../../../src/journal/fs/directory.ts";
import { openLocked } from "../../../src/journal/fs/lock.ts";
import { nodeDisk } from "../../../src/journal/fs/node-disk.ts";
import { didYouMean } from "../../../src/primitives/suggest.ts";
import {
  checkName,
  createSecret,
  emptyTokenFile,
  type NewToken,
  readEditable,
  type TokenEntry,
  tokenFileName,
  withoutToken,
  withToken,
  writeTokens,
} from "../../../src/server/auth/token-entries.ts";
import { systemClock, systemRandom } from "../../../src/system/system.ts";
import { sleep } from "../../../src/system/waiting.ts";
import { pluralize } from "../../../src/text/format.ts";
import type { Tone } from "../../../src/text/palette.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";
import { printList, printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import type { Cell, Column } from "../../format/table.ts";
import { type DisplayZone, displayZone, formatLocalTime } from "../../format/times.ts";

const columns: readonly Column[] = [
  { heading: "NAME", minWidth: 24, isId: true },
  { heading: "ROLE" },
  { heading: "TENANT", priority: 2 },
  { heading: "STATE" },
  { heading: "VALID FROM", priority: 3 },
  { heading: "EXPIRES", priority: 1 },
];

const stateTones: Readonly<Record<string, Tone>> = { valid: "good", expired: "dim" };

/** Creates a token and prints it. Nothing else goes to standard output, so scripts can capture it. */
export async function tokenCreate(context: CommandContext, name: string, options: TokenCreateOptions): Promise<void> {
  const { dataDir, output, nowMs } = context;
  const token = parseNewToken(name, options, nowMs());
  const keepOldMs = options.keepOld === undefined ? undefined : parseDuration(options.keepOld, "--keep-old");
  const path = join(dataDir, tokenFileName);
  const secret = createSecret(systemRandom());
  makeOutputPrivate();
  const isFirst = await withTokensLocked(dataDir, () => {
    const existing = readEditable(nodeDisk, path);
    writeTokens(nodeDisk, path, withToken(existing ?? emptyTokenFile, token, secret, nowMs(), keepOldMs));
    return existing === undefined;
  });
  printResult(context, { name, role: token.role, tenant: token.tenant, token: secret }, () => {
    output.line(secret);
    output.message("kron: save this token now; it won't be shown again");
    if (isFirst) {
      output.message(
        "kron: from now on, the server accepts only tokens created with this command, not the cluster token",
      );
    }
  });
}

/** A file that the shell creates for `>` is usually world-readable. */
function makeOutputPrivate(): void {
  const stdout = 1;
  try {
    const stats = fstatSync(stdout);
    if (stats.isFile() && stats.size === 0) fchmodSync(stdout, 0o600);
  } catch {
    // The file belongs to another user, or standard output is closed.
  }
}

/** Lists the tokens in the data directory. */
export async function tokenList(context: CommandContext): Promise<void> {
  const { dataDir, output, nowMs } = context;
  checkDirectory(dataDir);
  const entries = readEditable(nodeDisk, join(dataDir, tokenFileName))?.entries ?? [];
  const tokens = entries.map((entry) => {
    const { name, role, tenant, isPlaintext } = entry;
    const [notBefore, expiresAt] = [entry.notBeforeMs, entry.expiresAtMs].map(instantJson);
    return { name, role, tenant, state: stateOf(entry, nowMs()), notBefore, expiresAt, isPlaintext };
  });
  printList(context, {}, ["tokens", tokens], "(no tokens)", () => {
    const zone = displayZone(context);
    return { columns, rows: entries.map((entry) => rowOf(entry, zone, nowMs())) };
  });
  const plainTextCount = entries.filter(({ isPlaintext }) => isPlaintext).length;
  const note = `note: the token file holds ${pluralize(plainTextCount, "token")} in plain text; new tokens are stored as hashes`;
  if (plainTextCount > 0) output.message(note);
}

/** Revokes every token with the given name. */
export async function tokenRevoke(context: CommandContext, name: string): Promise<void> {
  const { dataDir, output } = context;
  checkDirectory(dataDir);
  const path = join(dataDir, tokenFileName);
  const { removed, remaining } = await withTokensLocked(dataDir, () => {
    const existing = readEditable(nodeDisk, path) ?? emptyTokenFile;
    const result = withoutToken(existing, name);
    if (result.removed === 0) throw unknownTokenError(name, existing.entries);
    writeTokens(nodeDisk, path, result.tokens);
    return { removed: result.removed, remaining: result.tokens.entries.length };
  });
  printResult(context, { name, removed }, () => output.line(`revoked ${pluralize(removed, "token")}`));
  const note = `note: no tokens remain, so all requests will be rejected. Delete ${tokenFileName} to accept the cluster token again`;
  if (remaining === 0) output.message(note);
}

function rowOf(entry: TokenEntry, zone: DisplayZone, nowMs: number): Cell[] {
  const { name, role, tenant, notBeforeMs, expiresAtMs } = entry;
  const state = stateOf(entry, nowMs);
  const limits = [notBeforeMs, expiresAtMs].map((ms) => (Number.isFinite(ms) ? formatLocalTime(ms, zone) : "-"));
  return [name, role, tenant ?? "-", [state, stateTones[state] ?? "warn"], ...limits];
}

function stateOf({ notBeforeMs, expiresAtMs }: TokenEntry, nowMs: number): string {
  if (nowMs >= expiresAtMs) return "expired";
  return nowMs < notBeforeMs ? "pending" : "valid";
}

function instantJson(ms: number): string | null {
  return Number.isFinite(ms) ? formatInstant(ms) : null;
}

function unknownTokenError(name: string, entries: readonly TokenEntry[]): CommandError {
  const names = entries.map((entry) => entry.name);
  const hint = didYouMean(name, names) ?? "Run `kron token list` to see all tokens";
  return new CommandError(ExitCode.NOT_FOUND, `Token "${printable(name)}" not found`, hint);
}

const lockName = "kron.tokens.lock";
const lockTimeoutMs = 5_000;
const lockRetryMs = 50;

/** Calls `change` while holding the token file's lock. Creates `directory` if needed. */
async function withTokensLocked<Result>(directory: string, change: () => Result): Promise<Result> {
  prepareDirectory(directory, nodeDisk);
  // The file is left in place: removing it would let two processes each hold "the" lock.
  const path = join(directory, lockName);
  const clock = systemClock();
  const deadlineMs = clock.monotonicMs() + lockTimeoutMs;
  let file = openLocked(path);
  while (file === undefined) {
    if (clock.monotonicMs() > deadlineMs) {
      throw new CommandError(ExitCode.LOCKED, `Cannot change tokens: ${printable(path)} is locked by another process`);
    }
    await sleep(clock, lockRetryMs);
    file = openLocked(path);
  }
  try {
    return change();
  } finally {
    nodeDisk.close(file);
  }
}

/** The options of `kron token create`. */
export type TokenCreateOptions = Options<"tenant" | "expires" | "notBefore" | "keepOld"> & {
  readonly role?: Role;
};

/**
 * Parses the options for a new token. Durations are relative to `nowMs`. Throws a `CommandError`, or a duration or timestamp parse error.
 */
export function parseNewToken(name: string, options: TokenCreateOptions, nowMs: number): NewToken {
  const { role, tenant = null, notBefore, expires } = options;
  for (const [label, text] of [
    ["token name", name],
    ["--tenant", tenant],
  ] as const) {
    const problem = text === null ? undefined : checkName(text);
    if (problem !== undefined) throw new CommandError(ExitCode.USAGE, `Invalid ${label}: ${problem}`);
  }
  if (role === undefined) {
    const hint =
      "Use --role reader, worker, operator, or admin; see docs/operations/tokens.md for what each role can do";
    throw new CommandError(ExitCode.USAGE, "--role is required", hint);
  }
  const notBeforeMs = notBefore === undefined ? undefined : parseFutureTime(notBefore, "--not-before", nowMs);
  const expiresAtMs = expires === undefined ? undefined : parseFutureTime(expires, "--expires", nowMs);
  if (expiresAtMs !== undefined && expiresAtMs <= Math.max(nowMs, notBeforeMs ?? nowMs)) {
    throw new CommandError(ExitCode.USAGE, "--expires must be in the future, and later than --not-before");
  }
  return { name, role, tenant, notBeforeMs, expiresAtMs };
}

function parseFutureTime(text: string, option: string, nowMs: number): number {
  // A bare number is ambiguous, so treat it as a timestamp rather than a duration.
  return /^\d{4}-|^\d+$/.test(text) ? parseInstant(text, option) : nowMs + parseDuration(text, option);
}
