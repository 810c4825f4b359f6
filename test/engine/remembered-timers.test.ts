import * as assert from "uvu/assert";
import { scopedId } from "../../src/core/ids.ts";
import { Kind } from "../../src/core/record.ts";
import { readRegistration } from "../../src/engine/registration.ts";
import { EngineRig } from "../support/engine-rig.ts";
import { silent } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("engine/remembered-timers");

interface Batch {
  readonly tenant?: string;
  readonly payload?: Uint8Array;
}

/** Runs `count` one-shots to their end, a thousand at a time. */
async function end(rig: EngineRig, prefix: string, count: number, { tenant, payload }: Batch = {}): Promise<void> {
  const schedule = (name: string): Promise<unknown> => {
    const options = { after: 0, ...(payload !== undefined && { payload }) };
    const registration = readRegistration(name, options, rig.engine.recurrences, rig.clock.nowMs());
    const attach = (slot: number): void => rig.runner.register(slot, silent);
    return rig.commands.schedule({ ...registration, id: scopedId(tenant ?? null, name) }, attach);
  };
  for (let done = 0; done < count; done += 1_000) {
    const names = Array.from({ length: Math.min(1_000, count - done) }, (_, n) => `${prefix}${done + n}`);
    await rig.settle(Promise.all(names.map(schedule)));
    await rig.clock.advance(1);
  }
}

const isKnown = (rig: EngineRig, id: string): boolean => rig.engine.data.timers.slotOf(id) !== undefined;

test("a one-shot that is done is remembered however many others end, and not repeated", async () => {
  const rig = new EngineRig({ limits: { retiredMax: 100 } });
  let charged = 0;
  const charge = () =>
    rig.add("charge", { at: "2026-01-01T00:00:01Z" }, () => {
      charged += 1;
    });
  await charge();
  await rig.clock.advance("2s");
  await end(rig, "t", 1_500);
  assert.is((await charge()).action, "unchanged");
  rig.restart();
  assert.is((await charge()).action, "unchanged");
  await rig.clock.advance("1m");
  assert.is(charged, 1);
  assert.is(rig.history("charge").length, 1);
});

test("timers that ended are forgotten with their history, but for the latest", async () => {
  const rig = new EngineRig({ limits: { retiredMax: 100 }, historyAgeMs: 60_000 });
  await end(rig, "old", 1_500);
  await rig.clock.advance("2m");
  await end(rig, "new", 1_000);
  assert.equal([isKnown(rig, "old0"), isKnown(rig, "old1499"), isKnown(rig, "new0")], [false, true, true]);
  await end(rig, "newer", 1_000);
  assert.equal([isKnown(rig, "old1499"), isKnown(rig, "new0")], [false, true]);
});

test("a tenant that fills the room for timers that ended loses its own", async () => {
  const rig = new EngineRig({ limits: { retiredMax: 100 } });
  await end(rig, "t", 100, { tenant: "calm" });
  await end(rig, "t", 3_000, { tenant: "busy", payload: new Uint8Array(20_000) });
  assert.equal([isKnown(rig, "calm␟t0"), isKnown(rig, "busy␟t0"), isKnown(rig, "busy␟t2999")], [true, false, true]);
  const bytes = rig.engine.data.retired.size * 20_000;
  assert.ok(bytes > 16 << 20 && bytes < 64 << 20, `${bytes} bytes`);
});

test("a timer that ends many times takes room once", async () => {
  const rig = new EngineRig({ limits: { retiredMax: 100 } });
  await end(rig, "old", 1_500);
  for (let n = 0; n < 1_000; n += 1) await end(rig, "again", 1, { payload: Buffer.alloc(50_000, `${n},`) });
  await end(rig, "new", 1_000);
  assert.ok(isKnown(rig, "old0"));
});

test("large payloads of the latest are forgotten before they fill the heap", async () => {
  const rig = new EngineRig();
  await end(rig, "t", 2_100, { payload: new Uint8Array(70_000) });
  assert.equal([isKnown(rig, "t0"), isKnown(rig, "t2099")], [false, true]);
  const bytes = rig.engine.data.retired.size * 70_000;
  assert.ok(bytes > 64 << 20 && bytes < 256 << 20, `${bytes} bytes`);
});

test("a log with few ended timers has no record about them", async () => {
  const rig = new EngineRig();
  await end(rig, "t", 900);
  const kinds = rig.store.entries().flatMap(([, ...records]) => records.map(([kind]) => kind));
  assert.not(kinds.includes(Kind.TIMERS_FORGOTTEN));
});

test.run();
