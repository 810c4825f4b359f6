/** When the next version's engine starts to write the next format, given the formats that other processes can read. */

import * as assert from "uvu/assert";
import { maxFormat } from "../../src/core/model/format.ts";
import type * as OptionTable from "../../src/core/options/option-table.ts";
import type { ScheduleOptions } from "../../src/index.ts";
import { codeOf } from "../../src/primitives/errors.ts";
import type * as Rig from "../support/engine-rig.ts";
import { importNext, nextFormat } from "../support/next-version.ts";
import { suite } from "../support/suite.ts";

const test = suite("the next format");
const { EngineRig } = await importNext<typeof Rig>("../test/support/engine-rig.js");
const { optionalPolicies } = await importNext<typeof OptionTable>("core/options/option-table.js");

// Pretend that the next version adds `cost`.
Object.assign(optionalPolicies.find(({ name }) => name === "cost") ?? {}, { sinceFormat: nextFormat });

/** What a cluster reports for a member that it hasn't heard from. */
const unknown = 0;

test("a new log is only held back by a reader that's known to be older", async () => {
  const firstFormatWith = async (...formats: number[]): Promise<number> => {
    const rig = new EngineRig();
    rig.engine.readerFormats.push(() => formats);
    await rig.add("plain", { task: "ask", after: 0 });
    return rig.engine.state.format;
  };

  assert.is(await firstFormatWith(nextFormat, unknown), nextFormat);
  assert.is(await firstFormatWith(maxFormat, unknown), maxFormat);
});

test("a timer upgrades the format early only if it needs to, and every reader has that format", async () => {
  const rig = new EngineRig();
  let readerFormat = maxFormat;
  rig.engine.readerFormats.push(() => [readerFormat]);
  await rig.clock.advance(0);
  const schedule = (options: ScheduleOptions) =>
    rig.settle(rig.commands.schedules.schedule(rig.registrationOf("a", options)).catch(codeOf));
  const plain = { task: "ask", every: "1h" } as const;
  const costly = { ...plain, cost: 5 };

  assert.is(await schedule(costly), "KRON_DATA_VERSION");
  readerFormat = unknown;
  assert.is(await schedule(costly), "KRON_DATA_VERSION");

  readerFormat = nextFormat;
  await schedule(plain);
  assert.is(rig.engine.state.format, maxFormat);

  assert.equal(await schedule(costly), { id: "a", action: "updated" });
  assert.is(rig.engine.state.format, nextFormat);
});

test.run();
