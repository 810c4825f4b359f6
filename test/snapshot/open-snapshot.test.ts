import { is, ok } from "uvu/assert";
import { Kind } from "../../src/core/model/record.ts";
import { State } from "../../src/core/state/state.ts";
import { openSnapshot } from "../../src/snapshot/open-snapshot.ts";
import { systemClock } from "../../src/system/system.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { Machine } from "./machine.ts";

const test = suite("opening a snapshot");

class CountingDisk extends SimDisk {
  totalBytesRead = 0;

  override read(...args: Parameters<SimDisk["read"]>): number {
    const bytes = super.read(...args);
    this.totalBytesRead += bytes;
    return bytes;
  }
}

test("a standby doesn't read its whole snapshot again when it takes over", async () => {
  const disk = new CountingDisk();
  const deps = { directory: "/data", disk, clock: systemClock() };
  const machine = await Machine.open({ ...deps, isSimulated: true });
  await machine.commit([1, [Kind.CLOCK_STEPPED, 0]]);
  await machine.checkpointer.checkpoint();
  await machine.snapshot.backend.write(async (batch) => batch.put(Uint8Array.of(0xff), new Uint8Array(1 << 20)));
  await machine.close();

  disk.totalBytesRead = 0;
  const journal = { uuid: undefined, firstIndex: 2, hasSegments: true, state: new State() };
  const snapshot = await openSnapshot({ ...deps, preference: "file", report: () => undefined }, journal);

  is(snapshot.index, 1);
  ok(disk.totalBytesRead < snapshot.backend.bytes / 2);
  await snapshot.close();
});

test.run();
