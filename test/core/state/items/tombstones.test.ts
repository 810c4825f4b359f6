import { equal, is, ok } from "uvu/assert";
import { encodeDefinition } from "../../../../src/core/model/items/definition-codec.ts";
import { Kind, type TimerRestored } from "../../../../src/core/model/record.ts";
import { outcomeCode, Status } from "../../../../src/core/model/runs/outcome.ts";
import { digest } from "../../../../src/core/state/digest.ts";
import {
  buildGroups,
  type NumberedBytes,
  type Tombstone,
  type TombstoneChanges,
  Tombstones,
} from "../../../../src/core/state/items/tombstones.ts";
import { encodeTrusted } from "../../../../src/core/values/encoded-value.ts";
import { keyedHash } from "../../../../src/primitives/hash.ts";
import { boom, definitionOf, onceOf, StateLab } from "../../../support/state-lab.ts";
import { suite } from "../../../support/suite.ts";

const test = suite("tombstones");

/** Every tenth job is dead. */
function tombstoneAt(lastRow: number): Tombstone {
  const isDead = lastRow % 10 === 0;
  const lastOutcome = outcomeCode(isDead ? "DEAD" : "SUCCEEDED");
  return {
    lastRow,
    status: isDead ? Status.DEAD : Status.COMPLETED,
    lastOutcome,
    rowCount: 1,
    taskHash: lastRow % 4_096,
  };
}

function createFilledTable(count: number, secret = "secret"): Tombstones {
  const ids = new Tombstones();
  ids.add(
    Array.from({ length: count }, (_, at) => ({ id: `job:${at + 1}`, ...tombstoneAt(at + 1) })),
    secret,
  );
  return ids;
}

test("keyedHash() matches the HalfSipHash-2-4 test vectors", () => {
  const hashOf = (text: string): number[] => {
    const hash = new Uint32Array(2);
    keyedHash(text, Uint32Array.of(0x03020100, 0x07060504), hash);
    return [...hash];
  };
  equal(hashOf(""), [0x591f8d21, 0xc83cb8b9]);
  equal(hashOf("\u0100"), [0xef394f06, 0x57eb507c]);
  equal(hashOf("\u0100\u0302"), [0x178ae7d5, 0xa12ee55b]);
});

test.slow("get() finds exactly the IDs that were added and not deleted", () => {
  const ids = createFilledTable(40_000);
  for (let n = 1; n <= 40_000; n += 2) ids.delete(`job:${n}`);
  ids.delete("never");
  for (let n = 1; n <= 50_000; n++) {
    is(JSON.stringify(ids.get(`job:${n}`)), JSON.stringify(n % 2 === 0 && n <= 40_000 ? tombstoneAt(n) : undefined));
  }
  equal([ids.size, ids.counts], [20_000, { completed: 16_000, dead: 4_000, missed: 0, dismissed: 0, cancelled: 0 }]);
  ids.drop({ jobsThrough: 39_990, deadThrough: 39_990 });
  equal([ids.size, ids.get("job:39992")], [5, tombstoneAt(39_992)]);
  ok(ids.parts().every(([, bytes]) => bytes.buffer.byteLength < 200));
});

test.slow("get() finds IDs in large partitions, which move their entries differently", () => {
  const count = 150_000;
  const ids = createFilledTable(count);
  ok(ids.parts().some(([, bytes]) => bytes.length > 50 * 16));
  for (let n = 1; n <= count; n++) is(ids.get(`job:${n}`)?.lastRow, n);
});

test("an entry supports row numbers beyond 2^32, and is replaced by a newer one", () => {
  const ids = createFilledTable(1);
  is(ids.get("other"), undefined);
  ids.add([{ id: "job:1", ...tombstoneAt(2 ** 47 + 2), rowCount: 300 }], "");
  equal([ids.size, ids.get("job:1")], [1, { ...tombstoneAt(2 ** 47 + 2), rowCount: 255 }]);
});

test("drop() has a separate cutoff for dead jobs, and neither cutoff moves backward", () => {
  const ids = createFilledTable(20_000);
  ids.drop({ jobsThrough: 15_001, deadThrough: 100 });
  ids.drop({});
  const known = (...rows: number[]) => rows.map((n) => ids.get(`job:${n}`) !== undefined);
  equal(known(15_001, 15_002, 100, 110), [false, true, false, true]);
  equal([ids.counts.completed, ids.counts.dead], [4_499, 1_990]);
  equal(
    [
      ids.isBehind({ jobsThrough: 15_001, deadThrough: 100 }),
      ids.isBehind({ jobsThrough: 15_002 }),
      ids.isBehind({ deadThrough: 101 }),
    ],
    [false, true, true],
  );
  for (const n of [7, 10]) ids.add([{ id: `job:${n}`, ...tombstoneAt(n) }], "");
  equal(known(7, 10), [false, false]);
});

test("the layout depends on the secret and the IDs, not on insertion order", () => {
  const reversed = new Tombstones();
  for (let n = 5_000; n > 0; n--) reversed.add([{ id: `job:${n}`, ...tombstoneAt(n) }], "secret");
  const serialize = (ids: Tombstones): string => ids.parts().join();
  is(serialize(reversed), serialize(createFilledTable(5_000)));
  ok(serialize(reversed) !== serialize(createFilledTable(5_000, "another")));
});

function groupsOf(changes: TombstoneChanges): NumberedBytes[] {
  const builder = buildGroups(changes);
  let step = builder.next();
  while (step.done !== true) step = builder.next();
  return step.value;
}

test.slow("takeChanges() returns a snapshot that's unaffected by later changes and restores the table", () => {
  const createTable = (): Tombstones => {
    const table = createFilledTable(10_000);
    table.add([{ id: "far", ...tombstoneAt(2 ** 47 + 2) }], "");
    return table;
  };
  const ids = createTable();
  ids.returnChanges(ids.takeChanges());
  const { head } = ids;
  const taken = ids.takeChanges();
  equal(groupsOf(ids.takeChanges()), []);
  for (let n = 1; n <= 5_000; n++) ids.delete(`job:${n}`);
  ids.drop({ jobsThrough: 20_000 });
  const copy = new Tombstones();
  const addGroup = copy.restore(head);
  for (const group of groupsOf(taken)) addGroup(...group);
  equal([copy.head, copy.counts, copy.get("job:20")], [head, createTable().counts, tombstoneAt(20)]);
  const expected = createTable();
  for (const table of [copy, expected]) {
    table.drop({ jobsThrough: 1_000 });
    for (let n = 1; n <= 1_000; n++) table.add([{ id: `new:${n}`, ...tombstoneAt(10_000 + n) }], "");
  }
  is(copy.parts().join(), expected.parts().join());
});

test("a checkpoint writes only the groups that changed, however many partitions they span", () => {
  const ids = createFilledTable(20_000);
  ids.takeChanges();
  const written = () => groupsOf(ids.takeChanges()).map(([number, bytes]) => `${number}: ${bytes.length / 16}`);
  for (let n = 20_001; n <= 21_000; n++) ids.add([{ id: `job:${n}`, ...tombstoneAt(n) }], "");
  equal(written(), ["4: 4096", "5: 521"]);
  ids.add([{ id: "job:5000", ...tombstoneAt(21_001) }], "");
  equal(written(), ["1: 4095", "5: 522"]);
  ids.drop({ jobsThrough: 4_095, deadThrough: 4_095 });
  equal(written(), ["0: 0"]);
});

/** Creates a state in which the one-time timer `job` was missed and then evicted. */
function labWithTombstone(): StateLab {
  const lab = new StateLab({ maxEvictable: 0, maxItems: 1 });
  const definition = encodeDefinition(onceOf({ target: { kind: "task", task: "mail" } }));
  lab.entry([Kind.TIMER_CREATED, "job", definition, 5, 5, null], [Kind.RUN_MISSED, -1, 5, 5, 1, 0, "late"]);
  return lab;
}

function restoreRecord(lastRow: number, definition: unknown = encodeDefinition(onceOf())): TimerRestored {
  return [
    Kind.TIMER_RESTORED,
    "job",
    definition,
    lastRow,
    encodeTrusted({ a: 1 }),
    ["tag"],
    boom,
    1,
    5,
    5,
    0,
    0,
    0,
    0,
    0,
    1,
    5,
    0,
  ];
}

test("TIMER_RESTORED requires the tombstone's last row, a one-time definition, and free capacity", () => {
  const lab = labWithTombstone();
  const rejectionOf = (record: TimerRestored): string => {
    const [outcome] = lab.entry(record).outcomes;
    return outcome?.kind === "rejected" ? outcome.code : "none";
  };
  is(rejectionOf(restoreRecord(2)), "KRON_CONFLICT");
  is(rejectionOf(restoreRecord(1, encodeDefinition(definitionOf()))), "KRON_TIMER_STATE");
  is(rejectionOf(restoreRecord(1, 99)), "KRON_TIMER_STATE");
  is(rejectionOf(restoreRecord(1)), "none");
  lab.entry([Kind.TIMER_CREATED, "other", encodeDefinition(definitionOf()), 5, 5, null]);
  is(rejectionOf(restoreRecord(1)), "KRON_LIMIT_REACHED");
  lab.entry([Kind.IDS_DROPPED, 1, 0]);
  is(rejectionOf(restoreRecord(1)), "KRON_CONFLICT");
});

test("the digest covers tombstones, and a new timer supersedes one with the same ID", () => {
  const { state } = labWithTombstone();
  is(state.evictable.newest, undefined);
  const before = digest(state);
  state.tombstones.add([{ id: "job", ...tombstoneAt(1) }], "");
  ok(digest(state) !== before);
  const lab = labWithTombstone();
  lab.entry([Kind.TIMER_CREATED, "job", encodeDefinition(onceOf()), 50_000, 50_000, null]);
  is(lab.entry(restoreRecord(1)).outcomes[0]?.kind, "rejected");
  lab.entry([Kind.TIMER_CANCELLED, lab.state.items.reference(lab.itemIndex("job"))]);
  equal([lab.state.items.size, lab.state.tombstones.size, lab.state.tombstones.get("job")?.lastRow], [0, 1, 2]);
  lab.entry([Kind.TIMER_CANCELLED, lab.create("job", definitionOf(), 50_000)]);
  equal([lab.state.items.size, lab.state.tombstones.size], [0, 0], "a recurring timer leaves none");
});

test.run();
