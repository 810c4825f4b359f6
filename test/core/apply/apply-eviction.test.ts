import { equal, is, ok } from "uvu/assert";
import { generateId } from "../../../src/core/model/generated-id.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { Kind, type LogRecord } from "../../../src/core/model/record.ts";
import { definitionOf, onceOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("applying pruned jobs");

const pruneAllRows: LogRecord = [Kind.IDS_DROPPED, 9, 9, 9, 0, [1, 9], 10_000, [1, 9], 10_000, 0, 0];

function miss(id: string): LogRecord[] {
  return [
    [Kind.TIMER_CREATED, id, encodeDefinition(onceOf()), 5, 5, null],
    [Kind.RUN_MISSED, -1, 5, 5, 1, 0, "late"],
  ];
}

test("IDS_DROPPED reserves only the IDs that a caller chose, until they're removed", () => {
  const lab = new StateLab({ maxEvictable: 0 });
  const ids = ["ship:42", generateId("ship", { bytes: (length) => new Uint8Array(length) }), "kron:dead:1"];
  for (const id of ids) lab.entry(...miss(id));
  lab.do(pruneAllRows);
  equal(
    ids.filter((id) => lab.state.tombstones.reservationOf(id)),
    ["ship:42"],
  );

  lab.do([Kind.TIMER_REMOVED, "ship:42"]);
  is(lab.state.tombstones.size, 0);
});

test("a format 7 log reserves nothing, whichever comes first of eviction and pruning", () => {
  const lab = new StateLab({ maxEvictable: 0 });
  lab.state.format = 7;
  lab.entry(...miss("before"));
  lab.do([Kind.IDS_DROPPED, 9, 9]);
  lab.entry(...miss("after"));
  is(lab.state.tombstones.size, 0);
});

for (const maxEvictable of [0, 10]) {
  test(`JOB_PRUNED forgets a job that hasn't run since, with room for ${maxEvictable} in memory`, () => {
    const lab = new StateLab({ maxEvictable });
    lab.entry(...miss("job"));
    lab.rejected([Kind.JOB_PRUNED, "job", 2, 10_000], "KRON_CONFLICT");

    is(lab.do([Kind.JOB_PRUNED, "job", 1, 10_000]).kind, "accepted");
    equal([lab.state.items.size, lab.state.tombstones.get("job")], [0, undefined]);
    ok(lab.state.tombstones.reservationOf("job"));
  });
}

test("JOB_PRUNED spares a recurring timer, an unfinished or declared job, and one that its entry has changed", () => {
  const lab = new StateLab();
  lab.create("timer", definitionOf(), 50_000);
  lab.create("unfinished", onceOf(), 50_000);
  for (const id of ["timer", "unfinished"]) lab.rejected([Kind.JOB_PRUNED, id, 0, 10_000], "KRON_CONFLICT");

  is(lab.entry(...miss("job"), [Kind.JOB_PRUNED, "job", 1, 10_000]).outcomes[2]?.kind, "rejected");
  lab.do([Kind.TIMER_DECLARED, lab.reference("job"), 5]);
  lab.rejected([Kind.JOB_PRUNED, "job", 1, 10_000], "KRON_CONFLICT");
});

test("IDS_IMPORTED is rejected once the state hashes IDs with its own key", () => {
  const lab = new StateLab({ maxEvictable: 0 });
  const record: LogRecord = [Kind.IDS_IMPORTED, 1, 2, new Uint8Array()];
  is(lab.do(record).kind, "accepted");
  lab.entry(...miss("job"));
  lab.rejected(record, "KRON_CONFLICT");
});

test.run();
