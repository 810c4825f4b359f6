/**
 * Imports `kron.tokens.json`, the file in which Kron for Python stores its tokens, into the log. See
 * docs/reference/file-formats.md.
 *
 *     { "tokens": [{ "name": "ci", "token_sha256": "9f86…", "role": "operator", "tenant_id": "shop",
 *                    "not_before": "2026-11-24T00:00:00Z", "expires_at": "2027-11-24T00:00:00Z" }] }
 */

import { join } from "node:path";
import { parseName } from "../../core/model/ids.ts";
import { parseTaskName } from "../../core/options/target-options.ts";
import { maxTokens, type Role, roles, type Token, toLoggedToken } from "../../core/state/tokens.ts";
import { parseInstant } from "../../core/time/instant.ts";
import { readSmallFile } from "../../disk/files.ts";
import { currentUid } from "../../disk/ownership.ts";
import type { Caller } from "../../ipc/caller.ts";
import type { Disk } from "../../ports.ts";
import { describe, quote } from "../../primitives/describe.ts";
import { ignoreErrors, isKronError, KronError, messageOf } from "../../primitives/errors.ts";
import { isPlainObject } from "../../primitives/guards.ts";
import { decodeText, undecodable } from "../../system/decode-text.ts";
import { hashToken } from "./secrets.ts";

/** A parsed token entry. Only the secret's digest is retained. */
export interface TokenEntry extends Token {
  /** Whether the file stores this token in plaintext. */
  readonly isPlaintext: boolean;
}

/** A file's entries, or the reason the whole file was rejected. */
export type TokenFileResult =
  | { readonly kind: "read"; readonly entries: readonly TokenEntry[] }
  | { readonly kind: "rejected"; readonly reason: string };

class TokenFileError extends Error {}

/** Applies to both token and tenant names. */
const maxTokenNameLength = 100;

/**
 * Parses a token file. One invalid entry rejects the whole file, because that entry may have been meant as a
 * restriction.
 */
export function parseTokenEntries(text: string): TokenFileResult {
  try {
    return { kind: "read", entries: getTokenList(parseJson(text)).map(parseEntry) };
  } catch (error) {
    if (error instanceof TokenFileError) return { kind: "rejected", reason: error.message };
    throw error;
  }
}

/**
 * Returns why `name` isn't a valid token or tenant name, or undefined if it is. The rules are the same as for timer
 * IDs, with a lower length limit.
 */
export function checkName(name: unknown): string | undefined {
  if (typeof name === "string" && name.length > maxTokenNameLength) {
    return `expected at most ${maxTokenNameLength} characters, got ${quote(name)}`;
  }
  try {
    parseName(name);
    return undefined;
  } catch (error) {
    if (isKronError(error)) return `expected a short, printable string, got ${describe(name)}`;
    throw error;
  }
}

/** Returns why a token with this role can't have `tasks` as its `invoke` list, or undefined if it can. */
export function checkInvokeList(tasks: unknown, role: Role): string | undefined {
  if (role !== "worker") return "only a worker token can have one";
  if (!Array.isArray(tasks)) return `expected an array of task names, got ${describe(tasks)}`;

  const invalid = tasks.findIndex((task) => ignoreErrors(() => parseTaskName(task, "task")) === undefined);
  return invalid === -1 ? undefined : `expected a task's name, got ${describe(tasks[invalid])}`;
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    // Don't pass on the message from `JSON.parse`, which may quote a secret.
    const position = /position \d+/.exec((cause as Error).message)?.[0];
    throw new TokenFileError(`invalid token file: not valid JSON${position === undefined ? "" : ` at ${position}`}`);
  }
}

function getTokenList(file: unknown): unknown[] {
  const tokens = isPlainObject(file) ? file.tokens : undefined;
  if (!Array.isArray(tokens)) throw new TokenFileError("invalid token file: expected an object with a `tokens` array");
  if (tokens.length > maxTokens) throw new TokenFileError(`too many tokens (limit: ${maxTokens})`);
  return tokens;
}

/**
 * The fields that restrict a token, and their likely misspellings. Ignoring a misspelled one would leave the token
 * unrestricted.
 */
const restrictionFields = [
  ["tenant_id", /^tenants?[-_]?(id)?$/i],
  ["expires_at", /^(expires?|expiry|expiration|(valid[-_]?)?until|not[-_]?after)[-_]?(at)?$/i],
  ["not_before", /^not[-_]?before$/i],
] as const;

function parseEntry(entry: unknown, index: number): TokenEntry {
  if (!isPlainObject(entry)) throw new TokenFileError(`invalid token file: entry ${index + 1} is ${describe(entry)}`);
  const { name, role, tenant_id: tenant = null, invoke } = entry;
  const nameError = checkName(name);
  if (nameError !== undefined) throw new TokenFileError(`invalid token file: name of entry ${index + 1}: ${nameError}`);

  const label = `token entry '${name}'`;
  if (!isRole(role)) throw new TokenFileError(`${label} has an invalid role; expected one of ${roles.join(", ")}`);
  for (const [field, pattern] of restrictionFields) {
    const similar = Object.keys(entry).find((key) => key !== field && pattern.test(key));
    if (similar !== undefined)
      throw new TokenFileError(`${label} has an unknown field ${quote(similar)}; expected ${field}`);
  }

  const tenantError = tenant === null ? undefined : checkName(tenant);
  if (tenantError !== undefined) throw new TokenFileError(`${label} has an invalid tenant_id; ${tenantError}`);

  const invokeError = isSet(invoke) ? checkInvokeList(invoke, role) : undefined;
  if (invokeError !== undefined) throw new TokenFileError(`${label} has an invalid invoke list; ${invokeError}`);

  return {
    name: name as string,
    digest: parseDigest(entry, label),
    role,
    tenant: tenant === "*" ? null : (tenant as string | null),
    notBeforeMs: parseTime(entry, "not_before", label),
    expiresAtMs: parseTime(entry, "expires_at", label),
    ...(Array.isArray(invoke) && { invoke }),
    isPlaintext: isSet(entry.token),
  };
}

function parseDigest({ token, token_sha256: digest }: Readonly<Record<string, unknown>>, label: string): string {
  if (isSet(token) === isSet(digest))
    throw new TokenFileError(`${label} must set exactly one of token or token_sha256`);

  if (isSet(digest)) {
    if (typeof digest === "string" && /^[0-9a-f]{64}$/i.test(digest)) return digest.toLowerCase();
    throw new TokenFileError(`${label} has invalid token_sha256; expected 64 hex characters`);
  }
  if (typeof token === "string" && /^[\x21-\x7e]+$/.test(token)) return hashToken(token);
  throw new TokenFileError(`${label} has an invalid token; expected visible ASCII characters without spaces`);
}

function parseTime(entry: Readonly<Record<string, unknown>>, field: string, label: string): number | null {
  const value = entry[field];
  if (!isSet(value)) return null;
  if (typeof value !== "string") throw new TokenFileError(`${label} has an invalid ${field}; expected a string`);
  try {
    return parseInstant(value, field);
  } catch (error) {
    if (isKronError(error)) throw new TokenFileError(`${label} has an invalid ${field}; ${error.message}`);
    throw error;
  }
}

function isRole(value: unknown): value is Role {
  return roles.some((role) => role === value);
}

/** Kron for Python writes null for unset fields. */
function isSet(value: unknown): boolean {
  return value !== undefined && value !== null;
}

/** The token file's name within the data directory. */
export const tokenFileName = "kron.tokens.json";
const maxTokenFileBytes = 4 * 1024 * 1024;

const writableByOthers = 0o022;
const readableByOthers = 0o044;

/** Returns the file's text, the reason it can't be trusted, or undefined if it doesn't exist. Throws on I/O errors. */
function readTokenText(
  disk: Disk,
  path: string,
): { readonly text: string; readonly isReadableByOthers: boolean } | { readonly reason: string } | undefined {
  const uid = currentUid();
  const stats = disk.stat(path);
  if (stats === undefined) return undefined;
  if (stats.kind !== "file") return { reason: "not a regular file (symbolic links aren't followed)" };

  const hasModes = uid !== undefined;
  // A file owned by root is fine, since root could tamper with this process anyway.
  if (hasModes && stats.uid !== uid && stats.uid !== 0)
    return { reason: `it's owned by another user (UID ${stats.uid})` };
  if (hasModes && (stats.mode & writableByOthers) !== 0) return { reason: "it's writable by other users" };
  if (stats.bytes > maxTokenFileBytes) return { reason: `it's too large (${stats.bytes} bytes)` };

  const text = decodeText(readSmallFile(disk, path) ?? new Uint8Array());
  if (text === undefined) return { reason: `it ${undecodable}` };
  return { text, isReadableByOthers: hasModes && (stats.mode & readableByOthers) !== 0 };
}

/**
 * Returns the tokens in a data directory's token file, or undefined if there's no file. Throws `KRON_TOKEN_INVALID`.
 */
export function readTokenFile(disk: Disk, directory: string): readonly Token[] | undefined {
  const path = join(directory, tokenFileName);
  let read: ReturnType<typeof readTokenText>;
  try {
    read = readTokenText(disk, path);
  } catch (error) {
    throw invalidFileError(path, messageOf(error));
  }
  if (read === undefined) return undefined;
  if ("reason" in read) throw invalidFileError(path, read.reason);

  const parsed = parseTokenEntries(read.text);
  if (parsed.kind !== "read") throw invalidFileError(path, parsed.reason);
  if (read.isReadableByOthers && parsed.entries.some(({ isPlaintext }) => isPlaintext))
    throw invalidFileError(path, "it contains plaintext tokens and is readable by other users");
  return parsed.entries;
}

/**
 * Moves the tokens from a data directory's token file into the log, and renames the file so that nobody keeps editing
 * it. Resolves to a warning if the file is ignored because the log already has other tokens. Rejects with
 * `KRON_TOKEN_INVALID`, or with the call's error.
 */
export async function importTokenFile(disk: Disk, directory: string, caller: Caller): Promise<string | undefined> {
  const tokens = readTokenFile(disk, directory);
  if (tokens === undefined) return undefined;

  const path = join(directory, tokenFileName);
  const { isImported } = await caller.call("token.import", { tokens: tokens.map(toLoggedToken) });
  if (!isImported) return `Ignoring ${path}, because tokens are now managed with \`kron token\`. Delete the file`;

  // If the file stays, importing it again changes nothing.
  ignoreErrors(() => disk.rename(path, `${path}.imported`));
  return undefined;
}

function invalidFileError(path: string, reason: string): KronError {
  return new KronError("KRON_TOKEN_INVALID", `Cannot use the token file ${path}: ${reason}`, {
    hint: "Fix the file, or delete it and use `kron token create`",
    details: { path },
  });
}
