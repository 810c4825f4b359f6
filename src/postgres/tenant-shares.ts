/**
 * How nodes share the spaces of tenants. Each node writes the number of its spaces into a new row again and again.
 *
 * - The node with the fewest spaces takes a free one; the others wait a little for it.
 * - The node with the most hands one over while another has at least two fewer.
 * - The last row of a killed node still counts for some seconds. So a node gives only to nodes that have written since its previous check.
 *   It gives nothing at its first check, or if it has got a space since the previous one.
 *
 * Nodes may be wrong about each other. That only costs an extra move, as the epoch of a space decides who owns it.
 */

import { stableHash } from "../core/hash.ts";
import type { Tenant } from "../core/ids.ts";
import type { Random } from "../ports.ts";
import { randomId } from "../system/system.ts";
import { type Database, throwStoreError } from "./database.ts";
import { tenantSpaceCount } from "./schema.ts";

/** A node, and the number of spaces that it owns. */
export interface Member {
  readonly id: string;
  readonly spaces: number;
}

/** How long each further node waits before it takes a free space. */
const turnMs = 250;
/** Time after which a node that has written no row does not count. */
const presentMs = 8_000;

/** The space with the timers of a tenant, or with those that have none. */
export function spaceOf(tenant: Tenant): number {
  return tenant === null ? 0 : 1 + (stableHash(tenant) % tenantSpaceCount);
}

/** The spaces that are in use, that of timers without a tenant first. Rejects with `KRON_STORE_FAILED`. */
export async function findSpaces(database: Database, schema: string): Promise<readonly number[]> {
  const text = `select id from "${schema}".space where id = 0 or epoch > 0 order by id`;
  const { rows } = await database.query(text).catch(throwStoreError);
  return rows.map(({ id }) => Number(id));
}

/** Whether this node should give a space away. */
function hasTooMany(own: Member, others: readonly Member[]): boolean {
  const fewest = Math.min(...others.map(({ spaces }) => spaces));
  return own.spaces >= fewest + 2 && others.every((other) => isBefore(other, own, ""));
}

/** How many other nodes take a free space before this one. */
function countBefore(own: Member, others: readonly Member[], space: number): number {
  return others.filter((other) => isBefore(other, own, String(space))).length;
}

/** Nodes with equally many come in an order that differs between spaces. */
function isBefore(one: Member, other: Member, salt: string): boolean {
  if (one.spaces !== other.spaces) return one.spaces < other.spaces;
  return stableHash(one.id + salt) < stableHash(other.id + salt);
}

/** This process among the nodes that share out the spaces. */
export class TenantShares {
  readonly #id: string;
  readonly #database: Database;
  readonly #schema: string;
  #others: readonly Member[] = [];
  /** Those of the others that may be given a space. */
  #takers: readonly Member[] = [];
  /** The number of spaces that this node wrote last, and the latest row of each other node. Undefined before the first `meet`. */
  #last: { readonly spaces: number; readonly rows: ReadonlySet<unknown> } | undefined;

  constructor(database: Database, schema: string, random: Random) {
    this.#database = database;
    this.#schema = schema;
    this.#id = randomId(random);
  }

  /** Writes how many spaces this node has, and reads the same of the others. Rejects with `KRON_STORE_FAILED`. */
  async meet(spaces: number): Promise<void> {
    const table = `"${this.#schema}".node`;
    // Old rows stay while somebody's transaction is open. So only the first call looks at all of them.
    const recent = this.#last === undefined ? "" : "and made > now() - interval '1 minute'";
    const text = `with gone as (delete from ${table} where made < now() - $3::int * interval '1 ms' ${recent}),
      own as (insert into ${table} (made, id, spaces) values (now(), $1, $2))
      select * from (select distinct on (id) id, spaces, id || made as mark from ${table}
        where id <> $1 and made > now() - $3::int * interval '1 ms' order by id, made desc) newest where spaces is not null`;
    const { rows } = await this.#database.query(text, [this.#id, spaces, presentMs]).catch(throwStoreError);
    const last = this.#last;
    this.#last = { spaces, rows: new Set(rows.map(({ mark }) => mark)) };
    this.#others = rows.map((row) => ({ id: String(row.id), spaces: Number(row.spaces) }));
    const mayGive = last !== undefined && spaces <= last.spaces;
    this.#takers = this.#others.filter((_, at) => mayGive && !last.rows.has(rows[at]?.mark));
  }

  /** Whether this node, which has `spaces` of them, should give one away. */
  hasTooMany(spaces: number): boolean {
    return hasTooMany({ id: this.#id, spaces }, this.#takers);
  }

  /** A space was given away, and the node with the fewest will take it. */
  noteGiven(): void {
    const fewest = Math.min(...this.#takers.map(({ spaces }) => spaces));
    const taker = this.#takers.find(({ spaces }) => spaces === fewest);
    const counted = (other: Member): Member => (other.id === taker?.id ? { ...other, spaces: fewest + 1 } : other);
    [this.#others, this.#takers] = [this.#others.map(counted), this.#takers.map(counted)];
  }

  /** How long to leave a free space to nodes with fewer. */
  waitMs(spaces: number, space: number): number {
    return turnMs * countBefore({ id: this.#id, spaces }, this.#others, space);
  }

  /** Tells the others that this node takes no more spaces. */
  async leave(): Promise<void> {
    const text = `insert into "${this.#schema}".node (made, id) values (now(), $1)`;
    await this.#database.query(text, [this.#id]).catch(throwStoreError);
  }
}
