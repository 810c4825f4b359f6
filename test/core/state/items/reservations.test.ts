import { equal, is, not, ok } from "uvu/assert";
import { generateId, isGeneratedId } from "../../../../src/core/model/generated-id.ts";
import { outcomeCode, Status } from "../../../../src/core/model/runs/outcome.ts";
import { buildGroups, type NamedTombstone, Tombstones } from "../../../../src/core/state/items/tombstones.ts";
import { Seeded } from "../../../support/seeded.ts";
import { suite } from "../../../support/suite.ts";

const test = suite("reservations");

const minuteMs = 60_000;
const finishedMs = Date.UTC(2027, 0, 1);
const noCutoff = { completedMs: 0, failedMs: 0 };

function jobAt(lastRow: number, fields: Partial<NamedTombstone> = {}): NamedTombstone {
  const completed = { status: Status.COMPLETED, lastOutcome: outcomeCode("SUCCEEDED") };
  return { id: `job:${lastRow}`, lastRow, ...completed, rowCount: 1, taskHash: 7, ...fields };
}

const dead = { status: Status.DEAD, lastOutcome: outcomeCode("DEAD") };

function prunedRows(jobRanges: number[], deadRanges: number[] = [], untilMs = finishedMs) {
  return { jobs: { ranges: jobRanges, untilMs }, dead: { ranges: deadRanges, untilMs } };
}

function createReserved(count: number): Tombstones {
  const table = new Tombstones();
  table.add(
    Array.from({ length: count }, (_, at) => jobAt(at + 1)),
    "secret",
  );
  table.drop({ jobsThrough: count }, { pruned: prunedRows([1, count]), cutoff: noCutoff });
  return table;
}

test("a generated ID is recognized, and a chosen one of the same shape isn't", () => {
  const seeded = new Seeded(1);
  const random = { bytes: (length: number) => Uint8Array.from({ length }, () => seeded.int(0, 255)) };
  for (let order = 0; order < 2_000; order++) {
    ok(isGeneratedId(generateId("ship", random)));
    not(isGeneratedId(`ship:${String(order).padStart(16, "0")}`));
  }
  not(isGeneratedId("ship:42"));
  // `apply` depends on the check, so it can never change.
  is(generateId("ship", { bytes: (length) => new Uint8Array(length) }), "ship:AAAAAAAAAAAAlf_v");
});

test("only a chosen ID that wasn't free is reserved, even in a range past a row that's kept", () => {
  const table = new Tombstones();
  const cancelled = { status: Status.CANCELLED, lastOutcome: outcomeCode("CANCELLED") };
  const jobs = [
    jobAt(1),
    jobAt(2),
    jobAt(3, { isIdDisposable: true }),
    jobAt(4, cancelled),
    jobAt(5, dead),
    jobAt(6, dead),
  ];
  table.add(jobs, "secret");

  const pruned = prunedRows([2, 5], [6, 6]);
  equal(table.reservationOf("job:2", pruned), { finishedByMs: finishedMs, status: Status.COMPLETED, taskHash: 7 });
  is(table.drop({}, { pruned, cutoff: noCutoff }), 1);

  const describe = ({ id }: NamedTombstone) => (table.get(id) ? "kept" : table.reservationOf(id) ? "reserved" : "free");
  equal(jobs.map(describe), ["kept", "reserved", "free", "free", "kept", "reserved"]);
  equal([table.counts.completed, table.counts.dead, table.reservationCounts.total], [1, 1, 2]);
});

test("reservations end at the cutoff for their state, and the oldest go first if they don't fit", () => {
  const table = new Tombstones();
  table.drop({ jobsThrough: 10, deadThrough: 10 });
  const finishedAt = (minutes: number) => ({ finishedAtMs: finishedMs + minutes * minuteMs - 1 });
  table.add(
    [
      jobAt(1, finishedAt(1)),
      jobAt(2, { ...dead, ...finishedAt(1) }),
      jobAt(3, finishedAt(2)),
      jobAt(4, finishedAt(3)),
    ],
    "secret",
  );

  const keep = (maxCount: number, completedMs: number): string[] => {
    const cutoff = table.reservationCounts.cutoffToKeep(maxCount, { completedMs, failedMs: 0 });
    table.drop({ jobsThrough: 10, deadThrough: 10 }, cutoff && { pruned: prunedRows([]), cutoff });
    return ["job:1", "job:2", "job:3", "job:4"].filter((id) => table.reservationOf(id) !== undefined);
  };
  equal(keep(4, 0), ["job:1", "job:2", "job:3", "job:4"]);
  equal(keep(4, finishedMs + 2 * minuteMs), ["job:2", "job:3", "job:4"]);
  equal(keep(1, 0), ["job:4"]);
});

test("a job that reuses a reserved ID doesn't count the pruned job's rows", () => {
  const table = createReserved(1);
  table.add([jobAt(9, { id: "job:1" })], "secret");
  equal([table.get("job:1")?.rowCount, table.reservationCounts.total, table.size], [1, 0, 1]);
});

test("prune() only forgets the job that still has that row", () => {
  const table = new Tombstones();
  table.add([jobAt(1, dead), jobAt(2, { ...dead, rowCount: 0 })], "secret");
  const prune = (id: string, lastRow: number): boolean => table.prune(id, lastRow, finishedMs, 5);

  equal([prune("job:1", 2), prune("job:1", 1), prune("job:1", 1), prune("job:2", 2)], [false, true, false, true]);
  equal(
    [table.size, table.reservationOf("job:1")?.status, table.droppedDead],
    [1, Status.DEAD, { count: 2, lastAtMs: 5 }],
  );
});

test("reservations survive a snapshot", () => {
  const table = createReserved(100);
  const builder = buildGroups(table.takeChanges());
  let step = builder.next();
  while (step.done !== true) step = builder.next();

  const loaded = new Tombstones();
  const addGroup = loaded.restore(table.head);
  for (const group of step.value) addGroup(...group);
  equal([loaded.head, loaded.parts(), loaded.counts], [table.head, table.parts(), table.counts]);
  ok(loaded.reservationCounts.cutoffToKeep(100, { completedMs: finishedMs + 1, failedMs: 0 }));
  not(loaded.reservationCounts.cutoffToKeep(100, { completedMs: finishedMs, failedMs: 0 }));
});

test("exported reservations import any number of times, but not over another key, or damaged", () => {
  const table = createReserved(5_000);
  table.add([jobAt(5_001)], "secret");
  const { key, chunks } = table.reservations();
  const [first, second] = [...chunks] as [Uint8Array, Uint8Array];

  const imported = new Tombstones();
  for (const chunk of [new Uint8Array(), first, second, first]) ok(imported.importReservations(key, chunk));
  equal([imported.size, imported.reservationOf("job:77")], [5_000, table.reservationOf("job:77")]);
  equal([...new Tombstones().reservations().chunks], []);

  not(imported.importReservations([1, 2], first));
  for (const damaged of [first.subarray(1), first.with(14, 0), first.with(15, 0), first.with(17, 255)])
    not(new Tombstones().importReservations(key, damaged));
});

test.run();
