/**
 * Parses and edits `kron.tokens.json`. See docs/operations/tokens.md.
 *
 *     { "tokens": [{ "name": "ci", "token_sha256": "9f86…", "role": "operator", "tenant_id": "shop",
 *                    "not_before": "2026-11-24T00:00:00Z", "expires_at": "2027-11-24T00:00:00Z" }] }
 */

import { hash } from "node:crypto";
import { lstatSync } from "node:fs";
import { parseTimerId } from "../../core/model/ids.ts";
import { isPlainObject } from "../../core/options/option-parser.ts";
import { type Role, roles } from "../../core/state/tokens.ts";
import { formatInstant, parseInstant } from "../../core/time/instant.ts";
import { readSmallFile, replaceFile } from "../../journal/fs/files.ts";
import { currentUid } from "../../journal/fs/ownership.ts";
import type { Disk, Random } from "../../ports.ts";
import { describe, quote } from "../../primitives/describe.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";

/** A parsed token entry. Only the secret's digest is retained. */
export interface TokenEntry {
  readonly name: string;
  /** The SHA-256 of the token, as 64 lowercase hex digits. */
  readonly digest: string;
  readonly role: Role;
  readonly tenant: string | null;
  /** The token is valid in [`notBeforeMs`, `expiresAtMs`), in epoch milliseconds. An unbounded end is ±Infinity. */
  readonly notBeforeMs: number;
  readonly expiresAtMs: number;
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

/** Returns a token's SHA-256 in hex. */
export function hashToken(token: string): string {
  return hash("sha256", token, "hex");
}

/** Parses a token file. One invalid entry rejects the whole file, because that entry may have been meant as a restriction. */
export function parseTokenEntries(text: string): TokenFileResult {
  try {
    return { kind: "read", entries: getTokenList(parseJson(text)).map(parseEntry) };
  } catch (error) {
    if (error instanceof TokenFileError) return { kind: "rejected", reason: error.message };
    throw error;
  }
}

/**
 * Returns why `name` isn't a valid token or tenant name, or undefined if it is. The rules are the same as for timer IDs, with a lower
 * length limit.
 */
export function checkName(name: unknown): string | undefined {
  if (typeof name === "string" && name.length > maxTokenNameLength) {
    return `expected at most ${maxTokenNameLength} characters, got ${quote(name)}`;
  }
  try {
    parseTimerId(name);
    return undefined;
  } catch (error) {
    if (isKronError(error)) return `expected a short, printable string, got ${describe(name)}`;
    throw error;
  }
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
  return tokens;
}

/** The fields that restrict a token, and their likely misspellings. Ignoring a misspelled one would leave the token unrestricted. */
const limitFields = [
  ["tenant_id", /^tenants?[-_]?(id)?$/i],
  ["expires_at", /^(expires?|expiry|expiration|(valid[-_]?)?until|not[-_]?after)[-_]?(at)?$/i],
  ["not_before", /^not[-_]?before$/i],
] as const;

function parseEntry(entry: unknown, index: number): TokenEntry {
  if (!isPlainObject(entry)) throw new TokenFileError(`invalid token file: entry ${index + 1} is ${describe(entry)}`);
  const { name, role, tenant_id: tenant = null } = entry;
  const nameError = checkName(name);
  if (nameError !== undefined) throw new TokenFileError(`invalid token file: name of entry ${index + 1}: ${nameError}`);
  const label = `token entry '${name}'`;
  if (!isRole(role)) throw new TokenFileError(`${label} has an invalid role; expected one of ${roles.join(", ")}`);
  for (const [field, pattern] of limitFields) {
    const similar = Object.keys(entry).find((key) => key !== field && pattern.test(key));
    if (similar !== undefined)
      throw new TokenFileError(`${label} has an unknown field ${quote(similar)}; expected ${field}`);
  }
  const tenantError = tenant === null ? undefined : checkName(tenant);
  if (tenantError !== undefined) throw new TokenFileError(`${label} has an invalid tenant_id; ${tenantError}`);
  return {
    name: name as string,
    digest: parseDigest(entry, label),
    role,
    tenant: tenant === "*" ? null : (tenant as string | null),
    notBeforeMs: parseTime(entry, "not_before", label, Number.NEGATIVE_INFINITY),
    expiresAtMs: parseTime(entry, "expires_at", label, Number.POSITIVE_INFINITY),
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

function parseTime(entry: Readonly<Record<string, unknown>>, field: string, label: string, defaultMs: number): number {
  const value = entry[field];
  if (!isSet(value)) return defaultMs;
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
/** Enough for about 20,000 tokens. */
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
  const text = readSmallFile(disk, path)?.toString("utf8") ?? "";
  return { text, isReadableByOthers: hasModes && (stats.mode & readableByOthers) !== 0 };
}

/** Reads and parses the token file. Returns undefined if it doesn't exist. Never throws. */
export function readTokenFile(disk: Disk, path: string): TokenFileResult | undefined {
  let read: ReturnType<typeof readTokenText>;
  try {
    read = readTokenText(disk, path);
  } catch (error) {
    return { kind: "rejected", reason: `unable to read token file: ${(error as Error).message}` };
  }
  if (read === undefined) return undefined;
  if ("reason" in read) return { kind: "rejected", reason: `unable to read token file: ${read.reason}` };
  const parsed = parseTokenEntries(read.text);
  const isExposed =
    read.isReadableByOthers && parsed.kind === "read" && parsed.entries.some(({ isPlaintext }) => isPlaintext);
  return isExposed
    ? {
        kind: "rejected",
        reason: "unable to read token file: it contains plaintext tokens and is readable by other users",
      }
    : parsed;
}

/** A fingerprint of a file's metadata, for detecting changes without reading it. */
interface FileVersion {
  readonly id: string;
  readonly changedAtMs: number;
}

/** Returns the file's version, or undefined if it's missing or inaccessible. */
export function fileVersion(path: string): FileVersion | undefined {
  try {
    const { ino, size, mtimeNs, ctimeNs, mtimeMs } = lstatSync(path, { bigint: true });
    return { id: `${ino}:${size}:${mtimeNs}:${ctimeNs}`, changedAtMs: Number(mtimeMs) };
  } catch {
    // The error will surface when the file is read.
    return undefined;
  }
}

// Creating and revoking tokens. Edits preserve the rest of the file, including unknown fields. Only a new token's digest is written.

/** A token to create. */
export interface NewToken {
  readonly name: string;
  readonly role: Role;
  readonly tenant: string | null;
  /** In epoch milliseconds, or undefined for no limit. */
  readonly notBeforeMs: number | undefined;
  readonly expiresAtMs: number | undefined;
}

/** A token file loaded for editing. */
export interface EditableTokens {
  readonly file: Readonly<Record<string, unknown>>;
  /** The entries as written. `entries` has the parsed versions, in the same order. */
  readonly raw: readonly Readonly<Record<string, unknown>>[];
  readonly entries: readonly TokenEntry[];
}

const secretBytes = 32;

/** Generates a secret: `kron_` followed by 43 base64url characters. The prefix lets secret scanners detect leaks. */
export function createSecret(random: Random): string {
  return `kron_${Buffer.from(random.bytes(secretBytes)).toString("base64url")}`;
}

/** Loads the token file for editing, or returns undefined if it doesn't exist. Throws `KRON_TOKEN_INVALID` if it's invalid. */
export function readEditable(disk: Disk, path: string): EditableTokens | undefined {
  const read = readTokenText(disk, path);
  if (read === undefined) return undefined;
  if ("reason" in read) throw invalidFileError(path, read.reason);
  const parsed = parseTokenEntries(read.text);
  if (parsed.kind === "rejected") throw invalidFileError(path, parsed.reason);
  const file: unknown = JSON.parse(read.text);
  if (!isPlainObject(file)) throw invalidFileError(path, "expected an object");
  return { file, raw: file.tokens as readonly Readonly<Record<string, unknown>>[], entries: parsed.entries };
}

/**
 * Adds a token. Any unexpired token with the same name is set to expire within `keepOldMs` of `nowMs`. If there is such a token and
 * `keepOldMs` is undefined, throws `KRON_CONFLICT`.
 */
export function withToken(
  tokens: EditableTokens,
  token: NewToken,
  secret: string,
  nowMs: number,
  keepOldMs: number | undefined,
): EditableTokens {
  const isOld = (at: number): boolean => {
    const entry = tokens.entries[at];
    return entry?.name === token.name && entry.expiresAtMs > nowMs;
  };
  if (keepOldMs === undefined && tokens.entries.some((_, at) => isOld(at))) {
    throw new KronError("KRON_CONFLICT", `A token named "${token.name}" already exists`, {
      hint: "Revoke it first, or rotate it with --keep-old 1h, which keeps the old token valid for an hour",
    });
  }
  const endMs = nowMs + (keepOldMs ?? 0);
  const updated = tokens.raw.map((raw, at) => {
    const isLonger = (tokens.entries[at]?.expiresAtMs ?? 0) > endMs;
    return isOld(at) && isLonger ? { ...raw, expires_at: formatInstant(endMs) } : raw;
  });
  return withEntries(tokens.file, [...updated, toRawEntry(token, secret)]);
}

/** Removes every token named `name`, and returns how many there were. */
export function withoutToken(tokens: EditableTokens, name: string): { tokens: EditableTokens; removed: number } {
  const remaining = tokens.raw.filter((_, at) => tokens.entries[at]?.name !== name);
  return { tokens: withEntries(tokens.file, remaining), removed: tokens.raw.length - remaining.length };
}

/** An empty token file. */
export const emptyTokenFile: EditableTokens = { file: {}, raw: [], entries: [] };

/** Replaces the file atomically, with mode 0600. */
export function writeTokens(disk: Disk, path: string, { file }: EditableTokens): void {
  replaceFile(disk, path, Buffer.from(`${JSON.stringify(file, undefined, 2)}\n`, "utf8"));
}

function withEntries(file: Readonly<Record<string, unknown>>, raw: EditableTokens["raw"]): EditableTokens {
  const next = { ...file, tokens: raw };
  const parsed = parseTokenEntries(JSON.stringify(next));
  if (parsed.kind === "rejected") {
    throw new KronError("KRON_OPTION_INVALID", `Cannot save the token: ${parsed.reason}`);
  }
  return { file: next, raw, entries: parsed.entries };
}

function toRawEntry(token: NewToken, secret: string): Readonly<Record<string, unknown>> {
  return {
    name: token.name,
    token_sha256: hashToken(secret),
    role: token.role,
    ...(token.tenant !== null && { tenant_id: token.tenant }),
    ...(token.notBeforeMs !== undefined && { not_before: formatInstant(token.notBeforeMs) }),
    ...(token.expiresAtMs !== undefined && { expires_at: formatInstant(token.expiresAtMs) }),
  };
}

function invalidFileError(path: string, reason: string): KronError {
  return new KronError("KRON_TOKEN_INVALID", `Cannot use the token file ${path}: ${reason}`, {
    hint: "Fix the file manually",
    details: { path },
  });
}
