/**
 * Authenticates tokens against `kron.tokens.json`, or against the cluster token if that file doesn't exist.
 *
 * Tokens are cached in memory. A request triggers a `stat` to detect changes if the last one was at least `checkIntervalMs` ago, or if its
 * token is unknown. While the file is invalid, every request is rejected, because the cached tokens may have just been revoked. The
 * exception is a file modified within the last `settlingMs`: it may be half written, so the cached tokens stay in effect. The server won't
 * start with an invalid file.
 */

import { timingSafeEqual } from "node:crypto";
import type { Clock, Disk, Logger, Random } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { randomId } from "../../system/system.ts";
import type { Authenticator, AuthFailure, Identity } from "./identity.ts";
import { fileVersion, hashToken, readTokenFile, type TokenEntry, type TokenFileResult } from "./token-entries.ts";

/** The cluster token's name in the audit log. */
const clusterActor = "legacy-admin-token";

/** Options for `TokenFile`. */
export interface TokenFileOptions {
  /** The path to `kron.tokens.json`. The file doesn't have to exist. */
  readonly path: string;
  /** Grants the `admin` role while the file doesn't exist. With neither, every request is rejected. */
  readonly clusterToken: string | undefined;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** Shorter than `kron token revoke` takes to exit, so a revocation is in effect by the time it does. */
const checkIntervalMs = 2;
/** How often to reread a recently modified file. */
const rereadIntervalMs = 1_000;
/** How long after a modification the file may still be half written. */
const settlingMs = 5_000;

/** An `Authenticator` that reloads the token file when it changes. */
export class TokenFile implements Authenticator {
  readonly #options: TokenFileOptions;
  #index: TokenIndex;
  /** Why all requests are being rejected, or undefined while the file is valid. */
  #fileError: string | undefined;
  #version: string | undefined;
  #isSettling = false;
  #checkedAtMs: number;
  #readAtMs: number;

  /** Loads the file. Throws `KRON_TOKEN_INVALID` if it's invalid. */
  constructor(options: TokenFileOptions) {
    const { path, disk, clock } = options;
    this.#options = options;
    this.#checkedAtMs = clock.monotonicMs();
    this.#readAtMs = this.#checkedAtMs;
    this.#recordVersion();
    const read = readTokenFile(disk, path);
    if (read?.kind === "rejected") {
      throw new KronError("KRON_TOKEN_INVALID", `Cannot use the token file ${path}: ${read.reason}`, {
        hint: "Fix the file, or delete it to use only the cluster token",
        details: { path },
      });
    }
    this.#index = this.#buildIndex(read);
  }

  authenticate(authorization: string | undefined): Identity | AuthFailure {
    const token = /^Bearer +([\x21-\x7e]+)$/i.exec(authorization ?? "")?.[1];
    if (token === undefined) return { failure: "missing bearer token" };
    if (this.#options.clock.monotonicMs() - this.#checkedAtMs >= checkIntervalMs) this.#check();
    const result = this.#find(token);
    // On a miss, check the file again, since the token may have just been created.
    if (!("failure" in result)) return result;
    this.#check();
    return this.#find(token);
  }

  #find(token: string): Identity | AuthFailure {
    if (this.#fileError !== undefined) return { failure: this.#fileError };
    return this.#index.find(token, this.#options.clock.nowMs()) ?? { failure: "unknown token" };
  }

  #check(): void {
    const { path, disk, clock, logger } = this.#options;
    this.#checkedAtMs = clock.monotonicMs();
    // Two quick writes can share a timestamp, so reread a recently modified file even if its version is unchanged.
    const isDue = this.#isSettling && this.#checkedAtMs - this.#readAtMs >= rereadIntervalMs;
    if (!isDue && fileVersion(path)?.id === this.#version) return;
    this.#readAtMs = this.#checkedAtMs;
    const isNew = this.#recordVersion();
    const read = readTokenFile(disk, path);
    if (read?.kind !== "rejected") {
      this.#index = this.#buildIndex(read);
      this.#fileError = undefined;
      if (isNew) logger.info({ path, tokens: read?.entries.length ?? 0 }, "Reloaded the token file");
    } else if (!this.#isSettling) {
      this.#fileError = read.reason;
      logger.error({ path, reason: read.reason }, "The token file is invalid; rejecting all requests until it's fixed");
    }
  }

  /** Records the file's current version, and returns whether it changed. */
  #recordVersion(): boolean {
    const version = fileVersion(this.#options.path);
    const isNew = version?.id !== this.#version;
    this.#version = version?.id;
    const ageMs = version === undefined ? settlingMs : Math.abs(this.#options.clock.nowMs() - version.changedAtMs);
    this.#isSettling = ageMs < settlingMs;
    return isNew;
  }

  #buildIndex(read: Extract<TokenFileResult, { kind: "read" }> | undefined): TokenIndex {
    const { clusterToken, random } = this.#options;
    if (read !== undefined) return new TokenIndex(read.entries, random);
    if (clusterToken === undefined) return new TokenIndex([], random);
    const legacy = {
      name: clusterActor,
      digest: hashToken(clusterToken),
      role: "admin",
      tenant: null,
      notBeforeMs: Number.NEGATIVE_INFINITY,
      expiresAtMs: Number.POSITIVE_INFINITY,
      isPlaintext: false,
    } as const;
    return new TokenIndex([legacy], random);
  }
}

interface IndexedToken {
  readonly entry: TokenEntry;
  readonly digest: Buffer;
  readonly identity: Identity;
}

/**
 * An index over one version of the token file. Entries are looked up by salted digest and then compared in constant time, so timing reveals
 * nothing about them. Plain SHA-256 is enough because `kron token create` generates 256 random bits.
 */
export class TokenIndex {
  readonly #salt: string;
  readonly #bySaltedDigest = new Map<string, IndexedToken[]>();

  constructor(entries: readonly TokenEntry[], random: Random) {
    this.#salt = randomId(random, 32);
    for (const entry of entries) {
      const key = this.#saltedDigest(entry.digest);
      const indexed = {
        entry,
        digest: Buffer.from(entry.digest, "hex"),
        identity: { actor: entry.name, role: entry.role, tenant: entry.tenant },
      };
      const others = this.#bySaltedDigest.get(key);
      if (others === undefined) this.#bySaltedDigest.set(key, [indexed]);
      else others.push(indexed);
    }
  }

  /** Returns the identity of the first entry that matches `token` and is valid at `nowMs`. */
  find(token: string, nowMs: number): Identity | undefined {
    const digest = hashToken(token);
    const bytes = Buffer.from(digest, "hex");
    for (const indexed of this.#bySaltedDigest.get(this.#saltedDigest(digest)) ?? []) {
      const { notBeforeMs, expiresAtMs } = indexed.entry;
      if (timingSafeEqual(indexed.digest, bytes) && nowMs >= notBeforeMs && nowMs < expiresAtMs)
        return indexed.identity;
    }
    return undefined;
  }

  #saltedDigest(digest: string): string {
    return hashToken(this.#salt + digest);
  }
}
