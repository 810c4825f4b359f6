/**
 * Checks tokens against `kron.tokens.json`, or against the cluster token if there is no such file.
 *
 * The tokens are in memory. Every few milliseconds with requests, and when a token is unknown, a `stat` shows whether the file has changed. While a file
 * is not valid nobody is admitted, because the old tokens may just have been revoked. The exception is a file that changed less than
 * `settlingMs` ago: it may be half written, and the old tokens still count. A server does not start with an invalid file.
 */

import { timingSafeEqual } from "node:crypto";
import type { Clock, Disk, Logger, Random } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { randomId } from "../../system/system.ts";
import type { Authenticator, Identity, NoIdentity } from "./identity.ts";
import { digestOf, type ReadEntries, readTokenFile, type TokenEntry, versionOf } from "./token-entries.ts";

/** The name of the cluster token in the audit log. */
const clusterActor = "legacy-admin-token";

/** Sources of tokens. */
export interface TokenFileOptions {
  /** The path of `kron.tokens.json`, which may be missing. */
  readonly path: string;
  /** Has the role `admin` while there is no file. Without either, nobody is admitted. */
  readonly clusterToken: string | undefined;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** Between two checks of the file's version: less than `kron token revoke` takes to end. */
const checkEveryMs = 2;
/** Between two reads of a file that has changed a moment ago. */
const readEveryMs = 1_000;
/** How long after a change a file may be half written. */
const settlingMs = 5_000;

/** Checks tokens against a file that is read again when it changes. */
export class TokenFile implements Authenticator {
  readonly #options: TokenFileOptions;
  #book: TokenBook;
  /** Why nobody is admitted; undefined while the file is valid. */
  #trouble: string | undefined;
  #version: string | undefined;
  #isSettling = false;
  #checkedAtMs: number;
  #readAtMs: number;

  /** Reads the file. Throws `KRON_TOKEN_INVALID` if it is not valid. */
  constructor(options: TokenFileOptions) {
    const { path, disk, clock } = options;
    this.#options = options;
    this.#checkedAtMs = clock.monotonicMs();
    this.#readAtMs = this.#checkedAtMs;
    this.#noteVersion();
    const read = readTokenFile(disk, path);
    if (read?.kind === "refused") {
      throw new KronError("KRON_TOKEN_INVALID", `Expected usable tokens at ${path}: ${read.reason}`, {
        hint: "Correct the file, or remove it to use only the cluster token",
        details: { path },
      });
    }
    this.#book = this.#bookOf(read);
  }

  authenticate(authorization: string | undefined): Identity | NoIdentity {
    const token = /^Bearer +([\x21-\x7e]+)$/i.exec(authorization ?? "")?.[1];
    if (token === undefined) return { refusal: "missing bearer token" };
    if (this.#options.clock.monotonicMs() - this.#checkedAtMs >= checkEveryMs) this.#check();
    const found = this.#find(token);
    // The token may have been created a moment ago.
    if (!("refusal" in found)) return found;
    this.#check();
    return this.#find(token);
  }

  #find(token: string): Identity | NoIdentity {
    if (this.#trouble !== undefined) return { refusal: this.#trouble };
    return this.#book.find(token, this.#options.clock.nowMs()) ?? { refusal: "unknown token" };
  }

  #check(): void {
    const { path, disk, clock, logger } = this.#options;
    this.#checkedAtMs = clock.monotonicMs();
    // A second change may have the same time in the file system.
    const isDue = this.#isSettling && this.#checkedAtMs - this.#readAtMs >= readEveryMs;
    if (!isDue && versionOf(path)?.id === this.#version) return;
    this.#readAtMs = this.#checkedAtMs;
    const isNew = this.#noteVersion();
    const read = readTokenFile(disk, path);
    if (read?.kind !== "refused") {
      this.#book = this.#bookOf(read);
      this.#trouble = undefined;
      if (isNew) logger.info({ path, tokens: read?.entries.length ?? 0 }, "The token file was read again");
    } else if (!this.#isSettling) {
      this.#trouble = read.reason;
      logger.error(
        { path, reason: read.reason },
        "The token file is invalid, so all requests are refused until it is corrected",
      );
    }
  }

  /** Notes the version of the file, and says whether it has changed. */
  #noteVersion(): boolean {
    const version = versionOf(this.#options.path);
    const isNew = version?.id !== this.#version;
    this.#version = version?.id;
    const ageMs = version === undefined ? settlingMs : Math.abs(this.#options.clock.nowMs() - version.changedAtMs);
    this.#isSettling = ageMs < settlingMs;
    return isNew;
  }

  #bookOf(read: Extract<ReadEntries, { kind: "read" }> | undefined): TokenBook {
    const { clusterToken, random } = this.#options;
    if (read !== undefined) return new TokenBook(read.entries, random);
    if (clusterToken === undefined) return new TokenBook([], random);
    const legacy = {
      name: clusterActor,
      digest: digestOf(clusterToken),
      role: "admin",
      tenant: null,
      notBeforeMs: Number.NEGATIVE_INFINITY,
      expiresAtMs: Number.POSITIVE_INFINITY,
      isPlain: false,
    } as const;
    return new TokenBook([legacy], random);
  }
}

interface Listed {
  readonly entry: TokenEntry;
  readonly digest: Buffer;
  readonly identity: Identity;
}

/**
 * The tokens of one version of the file. They are found by a salted digest, and then compared in constant time, so response times say
 * nothing about them. A plain SHA-256 is enough for the 256 random bits of `kron token create`.
 */
export class TokenBook {
  readonly #salt: string;
  readonly #byPlace = new Map<string, Listed[]>();

  constructor(entries: readonly TokenEntry[], random: Random) {
    this.#salt = randomId(random, 32);
    for (const entry of entries) {
      const place = this.#placeOf(entry.digest);
      const listed = {
        entry,
        digest: Buffer.from(entry.digest, "hex"),
        identity: { actor: entry.name, role: entry.role, tenant: entry.tenant },
      };
      const others = this.#byPlace.get(place);
      if (others === undefined) this.#byPlace.set(place, [listed]);
      else others.push(listed);
    }
  }

  /** The owner of `token`: the first entry that has it and is valid at `nowMs`. */
  find(token: string, nowMs: number): Identity | undefined {
    const digest = digestOf(token);
    const bytes = Buffer.from(digest, "hex");
    for (const listed of this.#byPlace.get(this.#placeOf(digest)) ?? []) {
      const { notBeforeMs, expiresAtMs } = listed.entry;
      if (timingSafeEqual(listed.digest, bytes) && nowMs >= notBeforeMs && nowMs < expiresAtMs) return listed.identity;
    }
    return undefined;
  }

  #placeOf(digest: string): string {
    return digestOf(this.#salt + digest);
  }
}
