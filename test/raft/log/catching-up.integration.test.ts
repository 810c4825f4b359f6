/** Catching up a lagging node must not monopolize the rest of the cluster. */

import { ok } from "uvu/assert";
import { entryBytes } from "../../../src/raft/core/entry.ts";
import { entryOf } from "../../journal/harness.ts";
import { suite } from "../../support/suite.ts";
import { ClusterRig } from "./rig.ts";

const test = suite("catching up");
const mebibyte = 1024 * 1024;

test("a leader limits the bytes in flight to a lagging follower", async () => {
  const rig = await ClusterRig.of(3);
  rig.isolate(3);
  const missed = [];
  for (let batch = 0; batch < 8; batch += 1) {
    const entries = Array.from({ length: 250 }, (_, index) => entryOf(1_000 + batch * 250 + index, 4_096));
    for (const entry of entries) rig.leader.log.propose(entry);
    missed.push(...entries);
    await rig.run(20);
  }
  const inFlight: { readonly last: number; readonly bytes: number }[] = [];
  let peakBytes = 0;
  rig.filter = ({ type, from, to, index, entries }) => {
    if (type === "MsgApp" && to === 3 && entries.length > 0) {
      const bytes = entries.reduce((sum, entry) => sum + entryBytes(entry), 0);
      inFlight.push({ last: index + entries.length, bytes });
      peakBytes = Math.max(
        peakBytes,
        inFlight.reduce((sum, message) => sum + message.bytes, 0),
      );
    } else if (type === "MsgAppResp" && from === 3) {
      while (inFlight[0] !== undefined && inFlight[0].last <= index) inFlight.shift();
    }
    return true;
  };
  rig.isolate(3, false);
  await rig.expectAgreement(...missed);
  ok(peakBytes > mebibyte / 8 && peakBytes <= mebibyte, `${peakBytes} bytes were in flight at once`);
});

test.run();
