/** An invalid record must not affect the other records in its entry, strand its run, or crash the process. */

import * as assert from "uvu/assert";
import { Kind, type LogRecord } from "../../src/core/model/record.ts";
import { packCopy, unpackValue } from "../../src/journal/format/codec.ts";
import { codeOf } from "../../src/primitives/errors.ts";
import { EngineRig } from "../support/engine-rig.ts";
import { suite } from "../support/suite.ts";

const test = suite("invalid records");

const unencodable = new Map([[1, 2]]) as never;
const pause = (tenant: string, untilMs = 0): LogRecord => [Kind.ALL_PAUSED, tenant, untilMs, ""];

test("the codec treats toJSON and constructor as data, and replaces lone surrogates in strings of any length", () => {
  const roundTrip = (value: unknown): unknown => {
    const bytes = packCopy(value);
    return unpackValue(bytes, 0, bytes.length);
  };
  assert.is(JSON.stringify(roundTrip({ toJSON: 1, constructor: 1 })), '{"toJSON":1,"constructor":1}');
  const long = "x".repeat(100);
  assert.equal(roundTrip({ "\udc00": ["\ud800", `${long}\ud800`, 1] }), { "\ufffd": ["\ufffd", `${long}\ufffd`, 1] });
});

test("an invalid record is rejected, and the rest of its entry is written", async () => {
  const invalid: LogRecord[] = [pause("bad", -1), pause("\ud800"), [Kind.RUN_TRIGGERED, 0, 0, unencodable]];
  for (const record of invalid) {
    const rig = new EngineRig();
    const { logWriter } = rig.engine;
    const calls = [pause("a"), record, pause("b")].map((item) =>
      logWriter.submit(item).then(({ kind }) => kind, codeOf),
    );
    assert.equal(await rig.settle(Promise.all(calls)), ["accepted", "KRON_PAYLOAD_INVALID", "accepted"]);
    assert.is(rig.warnings.length, 1);
  }
});

test("records that belong together are rejected together", async () => {
  const rig = new EngineRig();
  const { logWriter, state } = rig.engine;
  logWriter.propose(pause("before"));
  logWriter.inSameEntry(undefined, () => {
    logWriter.propose(pause("first"));
    logWriter.inSameEntry("request", () => logWriter.propose(pause("bad", -1)));
    logWriter.propose(pause("last"));
  });
  logWriter.propose(pause("after"));
  await rig.clock.settle();
  const paused = ["before", "first", "bad", "last", "after"].filter((tenant) => state.pauses.get(tenant));
  assert.equal(paused, ["before", "after"]);
});

test("a run finishes even if its result record is invalid", async () => {
  const results: Record<string, (run: number, token: number) => LogRecord> = {
    SUCCEEDED: (run, token) => [Kind.RUN_SUCCEEDED, run, token, Number.NaN, 0, unencodable, null],
    DEAD: (run, token) => [Kind.RUN_FAILED, run, token, -1, 0, 0, ["Error", "\ud800", null, null]],
    CANCELLED: (run) => [Kind.RUN_CANCELLED, run, "requested", -1],
  };
  for (const [outcome, resultOf] of Object.entries(results)) {
    const rig = new EngineRig();
    await rig.add("job", { after: 0 }, () => new Promise(() => undefined));
    for (const { id, token } of rig.engine.state.runs.values()) rig.engine.logWriter.propose(resultOf(id, token));
    await rig.clock.settle();
    rig.restart();
    assert.is(rig.history("job")[0]?.outcome, outcome);
  }
});

test("payloads and results with odd keys and lone surrogates are the same before and after a restart", async () => {
  const rig = new EngineRig();
  const payload = { toJSON: 1, constructor: "🎉".slice(0, 1) };
  await rig.add("job", { after: 0, payload }, (run) => run.payload);
  const stored = () => JSON.stringify(rig.history("job")[0]?.result);
  assert.is(stored(), '{"toJSON":1,"constructor":"\ufffd"}');
  rig.restart();
  assert.is(stored(), '{"toJSON":1,"constructor":"\ufffd"}');
});

test.run();
