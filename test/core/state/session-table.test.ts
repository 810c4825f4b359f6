import { equal, is, ok } from "uvu/assert";
import { parseRequestId, RequestSequence } from "../../../src/core/model/request-id.ts";
import {
  type CallId,
  CallStage,
  onlyCall,
  SessionTable,
  sessionLimits,
} from "../../../src/core/state/session-table.ts";
import { suite } from "../../support/suite.ts";

const test = suite("session table");

const idOf = (client: string, sequence = 1, oldestPending = Math.min(1, sequence)): CallId => ({
  client,
  sequence,
  oldestPending,
});

function record(table: SessionTable, id: CallId, value = "null", atMs = 1): void {
  table.set(id, [id.sequence, CallStage.RESOLVED, value, []], atMs);
}

test("retains a response until it's acknowledged, in whatever order the calls finish", () => {
  const table = new SessionTable();
  const retained = () => [1, 2, 3, 4].filter((sequence) => table.get(idOf("a", sequence)) !== undefined);
  for (const id of [idOf("a", 3), idOf("a", 1), idOf("a", 4, 3), idOf("a", 2)]) record(table, id);
  equal(retained(), [3, 4]);

  record(table, idOf("a", 2 ** 40, 2 ** 40));
  equal(retained(), []);
});

test("a client outlasts a flood of request IDs, a client that never acknowledges, and a clock step", () => {
  const table = new SessionTable();
  record(table, idOf("a"));
  for (let n = 0; n <= sessionLimits.maxSessions; n++) record(table, idOf(`request ${n}`, onlyCall));
  const large = "x".repeat(sessionLimits.maxBytes / 16);
  for (let sequence = 1; sequence <= 32; sequence++) record(table, idOf("greedy", sequence), large);
  record(table, idOf("b"), "null", 1_000 * sessionLimits.idleMs);

  ok(table.get(idOf("a")));
  is(table.get(idOf("request 0", onlyCall)), undefined);
  equal([table.get(idOf("greedy")), table.mayHaveDropped(idOf("greedy"))], [undefined, true]);
});

test("a restored table expires the same clients, and knows that it did", () => {
  const [table, restored] = [new SessionTable(), new SessionTable()];
  for (let n = 0; n < sessionLimits.maxSessions; n++) record(table, idOf(`client ${n}`));
  const lists = table.lists();
  ok(lists);
  restored.restore(lists);
  is(restored.mayHaveDropped(idOf("new"), 0), false);

  for (const each of [table, restored]) record(each, idOf("new"));
  equal(restored.lists(), table.lists());
  equal([restored.get(idOf("client 0")), restored.mayHaveDropped(idOf("client 0"), 0)], [undefined, true]);
});

test("a tenant's flood only expires its own results, even across a snapshot", () => {
  const floods = [
    [sessionLimits.maxSessions, "null"],
    [16, "x".repeat(sessionLimits.maxBytes / 16)],
  ] as const;
  for (const [count, value] of floods) {
    const [table, restored] = [new SessionTable(), new SessionTable()];
    const quiet = parseRequestId("first", [], "quiet");
    record(table, quiet);
    for (let n = 0; n < count; n++) record(table, parseRequestId(`${n}`, [], "noisy"), value);
    ok(table.get(quiet));
    is(table.get(parseRequestId("0", [], "noisy")), undefined);

    const lists = table.lists();
    ok(lists);
    restored.restore(lists);
    for (const each of [table, restored]) record(each, parseRequestId("last", [], "noisy"), value);
    equal(restored.lists(), table.lists());
  }
});

test("a call that's sent after its caller gave up still has a valid request ID", async () => {
  const client = "a".repeat(20);
  const session = new RequestSequence(client, { monotonicMs: () => 0 });
  const requestId = await session.call(async (source) => source);
  is(requestId(), `kron_${client}_1_1`);
});

test("a tenant can record results again after all of its earlier ones have expired", () => {
  const table = new SessionTable();
  const [first, second] = [parseRequestId("first", [], "acme"), parseRequestId("second", [], "acme")];
  record(table, first);

  let atMs = 1;
  for (; atMs <= 2 * sessionLimits.idleMs; atMs += 60_000) record(table, idOf("other", atMs, atMs), "null", atMs);
  is(table.get(first), undefined);

  record(table, second, "null", atMs);
  ok(table.get(second));
});

test.run();
