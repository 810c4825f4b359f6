/** A node that can't open its own files requests a snapshot from the cluster. */

import { rejects } from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { is } from "uvu/assert";
import { freePort } from "../../scripts/harness/free-port.ts";
import { openNode, prepareNode } from "../../src/cluster/open-node.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import type { Clock } from "../../src/ports.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { timings } from "../../src/raft/log/node.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { suite } from "../support/suite.ts";
import { silent, TcpNode, testKey } from "./tcp-rig.ts";

const test = suite("opening a damaged node");
const system = systemClock();
const damaged = (): Promise<never> => Promise.reject(new KronError("KRON_JOURNAL_CORRUPT", "Damaged"));

test("keeps requesting a snapshot, with a delay between attempts, until it's stopped", async () => {
  const leader = await TcpNode.start();
  const directory = mkdtempSync(join(tmpdir(), "kron-open-"));
  const listen = `127.0.0.1:${await freePort()}`;
  const baseSettings = { listen, http: "", timing: timings.standard, logger: silent };
  const settings = { ...baseSettings, join: [leader.log.address], key: testKey };
  const opening = new AbortController();
  const pauses: number[] = [];
  const clock: Clock = {
    ...system,
    wakeAfter(ms, wake, keepAlive) {
      if (ms === 5_000) {
        pauses.push(ms);
        if (pauses.length === 2) opening.abort(new KronError("KRON_STOPPED", "Stopped by the test"));
      }
      return system.wakeAfter(ms === 5_000 ? 0 : ms, wake, keepAlive);
    },
  };
  const context = { disk: nodeDisk, clock, random: systemRandom() };
  await prepareNode(directory, settings, context);
  // This leader has no snapshots to serve.
  await rejects(openNode(directory, settings, { ...context, signal: opening.signal }, damaged), {
    code: "KRON_STOPPED",
  });
  is(pauses.length, 2);
  await leader.remove();
  rmSync(directory, { recursive: true });
});

test.run();
