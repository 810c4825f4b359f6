/** Contract tests for `Log`, run against the journal, the Raft log, and the PostgreSQL log. */

import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { equal, is, ok } from "uvu/assert";
import { until } from "../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../scripts/harness/postgres-server.ts";
import type { Entry } from "../src/core/model/record.ts";
import { nodeDisk } from "../src/disk/node-disk.ts";
import type { Log } from "../src/ports.ts";
import { PostgresLog } from "../src/postgres/postgres-log.ts";
import { LeaderLease } from "../src/postgres/tables/leader-lease.ts";
import type { LogTable } from "../src/postgres/tables/log-table.ts";
import { readLog } from "../src/postgres/tables/read-log.ts";
import { codeOf, type KronError } from "../src/primitives/errors.ts";
import { loadMembers, type Member } from "../src/raft/log/members.ts";
import { ReplicatedLog } from "../src/raft/log/replicated-log.ts";
import { systemClock, systemRandom } from "../src/system/system.ts";
import { entryOf, TestSink } from "./journal/harness.ts";
import { freshLogTable } from "./postgres/log-tables.ts";
import { openJournal, openReplica } from "./support/open-journal.ts";
import { freshDirectory, removeDirectories } from "./support/runtimes.ts";
import { suite } from "./support/suite.ts";

/** A log from open to close. */
interface LogSession {
  readonly log: Log;
  readonly sink: TestSink;
  /** The entries replayed on open, as `[index, entry]`. */
  readonly replayed: readonly (readonly [number, Entry])[];
}

/** Reopens the same log on each call. */
type OpenLog = () => Promise<LogSession>;

const clock = systemClock();
const random = systemRandom();

async function journalLog(): Promise<OpenLog> {
  const directory = freshDirectory();
  return async () => {
    const replayed: [number, Entry][] = [];
    const sink = new TestSink();
    const options = { directory, disk: nodeDisk, clock, random, profile: "standard", report: () => undefined } as const;
    const log = await openJournal({ ...options, durability: { kind: "always" } }, (index, _term, entry) => {
      replayed.push([index, entry]);
    });
    log.start(sink);
    return { log, sink, replayed };
  };
}

/** A single-node cluster. Entries without records are internal to Raft. */
async function clusterLog(): Promise<OpenLog> {
  const directory = freshDirectory();
  const incarnation = new Uint8Array(16).fill(1);
  const self: Member = { id: 1, incarnation: "01".repeat(16), address: "node-1:7400", http: "" };
  return async () => {
    const replayed: [number, Entry][] = [];
    const sink = new TestSink();
    let isLeading = false;
    const journal = await openReplica(
      {
        directory,
        disk: nodeDisk,
        clock,
        random,
        bootstrapNode: { id: 1, incarnation },
        profile: "standard",
        report: () => undefined,
        onFailed: (error) => sink.failed(error),
      },
      (index, _term, entry) => replayed.push([index, entry]),
    );
    const log = new ReplicatedLog({
      self,
      journal,
      clock,
      sink,
      random: () => 0.5,
      timing: { heartbeatMs: 10, electionMs: 50 },
      members: loadMembers(journal),
      send: () => undefined,
      snapshot: () => undefined,
      logTimeMs: () => 0,
      roles: {
        leading: () => {
          isLeading = true;
        },
        following: () => undefined,
        replaced: () => undefined,
      },
    });
    log.start();
    await until(() => isLeading, "the node is the leader");
    // Entries that weren't yet recorded as committed are delivered now instead of being replayed.
    for (const [index, , entry] of sink.committedEntries.splice(0)) replayed.push([index, entry]);
    const close = async (): Promise<void> => {
      await log.close();
      await journal.close();
    };
    const { propose } = log;
    const closing: Log = {
      propose: (entry) => propose.call(log, entry),
      get pendingCount() {
        return log.pendingCount;
      },
      get pendingBytes() {
        return log.pendingBytes;
      },
      close,
    };
    return { log: closing, sink, replayed };
  };
}

let server: PostgresServer | undefined;
const tables: LogTable[] = [];

async function postgresLog(): Promise<OpenLog> {
  server ??= await PostgresServer.start("fsync=off");
  const table = await freshLogTable(server);
  tables.push(table);
  return async () => {
    const replayed: [number, Entry][] = [];
    const sink = new TestSink();
    const acquiredAtMs = clock.monotonicMs();
    const holding = await table.acquire();
    ok(holding, "the log has no other leader");
    const lease = new LeaderLease(table, clock, holding.epoch, acquiredAtMs);
    const { cursor } = await readLog(table, (index, _term, entry) => replayed.push([index, entry]));
    const log = new PostgresLog({ table, lease, clock, sink, lastIndex: cursor.seq });
    const { close } = log;
    log.close = async () => {
      await close.call(log);
      await lease.close();
    };
    return { log, sink, replayed };
  };
}

const hasRecords = (entry: Entry): boolean => entry.length > 1;

const logs = [
  ["journal", journalLog, undefined],
  ["cluster", clusterLog, undefined],
  ["postgres", postgresLog, postgresMissing],
] as const;

for (const [name, createLog, skipReason] of logs) {
  const test = suite(`log contract: ${name}`);
  test.skipRest(skipReason);

  test("commits the proposed objects once each, in order, and replays them after reopening", async () => {
    const open = await createLog();
    const proposed: Entry[] = [];
    for (let session = 0; session < 3; session += 1) {
      const { log, sink, replayed } = await open();
      const before = replayed.filter(([, entry]) => hasRecords(entry));
      equal(
        before.map(([, entry]) => entry),
        proposed,
      );
      const sessionEntries: Entry[] = [];
      for (let turn = 0; turn < 20; turn += 1) {
        for (let at = 0; at <= turn; at += 1) {
          const entry = entryOf(proposed.length + sessionEntries.length);
          sessionEntries.push(entry);
          log.propose(entry);
        }
        await new Promise((resolve) => setImmediate(resolve));
      }
      await until(() => log.pendingCount === 0, "all entries are committed");
      const committed = sink.committedEntries.filter(([, , entry]) => hasRecords(entry));
      is(committed.length, sessionEntries.length);
      ok(committed.every(([, , entry], at) => entry === sessionEntries[at]));
      const indexes = [...replayed.map(([index]) => index), ...sink.committedEntries.map(([index]) => index)];
      ok(
        indexes.every((index, at) => at === 0 || index === (indexes[at - 1] ?? 0) + 1),
        "indexes have no gaps",
      );
      is(log.pendingBytes, 0);
      equal([sink.rejectedEntries, sink.failures], [[], []]);
      proposed.push(...sessionEntries);
      await log.close();
    }
  });

  test("rejects an unencodable entry synchronously, with no side effects", async () => {
    const open = await createLog();
    const { log, sink } = await open();
    const tooLarge: Entry = [1, [1, Buffer.alloc(17 << 20)] as never];
    const tryPropose = (entry: Entry): unknown => {
      try {
        log.propose(entry);
      } catch (error) {
        return codeOf(error);
      }
      return "accepted";
    };
    is(tryPropose(tooLarge), "KRON_PAYLOAD_INVALID");
    is(tryPropose([1, [1, new Map([[1, 2]])] as never]), "KRON_PAYLOAD_INVALID");
    log.propose(entryOf(1));
    await until(() => log.pendingCount === 0, "the next entry is committed");
    is(sink.committedEntries.filter(([, , entry]) => hasRecords(entry)).length, 1);
    await log.close();
    is(tryPropose(entryOf(2)), "KRON_STOPPED");
  });

  test("stores a 15 MiB entry and a burst of large entries intact", async () => {
    const open = await createLog();
    const first = await open();
    const entries = [15 << 20, 3 << 20, 3 << 20, 100, 3 << 20].map((bytes, at): Entry => {
      return [at, [1, Buffer.alloc(bytes, at + 1)] as never];
    });
    for (const entry of entries) first.log.propose(entry);
    await until(() => first.log.pendingCount === 0, "all entries are committed");
    await first.log.close();
    const second = await open();
    equal(
      second.replayed.filter(([, entry]) => hasRecords(entry)).map(([, entry]) => summarize(entry)),
      entries.map(summarize),
    );
    await second.log.close();
  });

  test("close() waits for all proposals to settle", async () => {
    const open = await createLog();
    const { log, sink } = await open();
    for (let at = 0; at < 100; at += 1) log.propose(entryOf(at));
    await log.close();
    const rejections: readonly KronError[] = sink.rejections;
    equal([sink.committedEntries.filter(([, , entry]) => hasRecords(entry)).length, rejections.length], [100, 0]);
  });

  test.after(async () => {
    if (name !== "postgres") return;
    for (const { database } of tables) await database.close();
    await server?.remove();
    removeDirectories();
  });
  test.run();
}

/** Summarizes an entry as its time, length, and hash. */
function summarize([atMs, record]: Entry): readonly unknown[] {
  const bytes = record?.[1] as unknown as Uint8Array;
  return [atMs, bytes.length, createHash("sha256").update(bytes).digest("hex")];
}
