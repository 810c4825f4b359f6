import assert from "node:assert/strict";
import { quiet } from "../../scripts/harness/quiet.ts";
import { QuorumNotifier } from "../../src/cluster/quorum-notifier.ts";
import type { Notification } from "../../src/core/model/notification.ts";
import { parseNotify } from "../../src/core/options/notify-options.ts";
import { decodeValue } from "../../src/core/values/encoded-value.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("quorum notifications");

test("reports an outage and its recovery once each, retries a failed delivery, and honors repeat", async () => {
  const clock = new VirtualClock("2027-01-01T00:00:00Z");
  const http = "https://example.org/hook";
  const rules = parseNotify([{ http }, { http, on: ["dead"] }, { http, match: ["n2"] }, { task: "page" }]);
  const sent: string[] = [];
  let isChannelDown = true;
  const notifier = new QuorumNotifier({
    alerts: { rules: rules.map((rule, at) => ({ channel: "", rule, ruleKey: String(at) })) },
    runner: {
      start({ payload }, done) {
        sent.push((decodeValue(payload) as Notification).event);
        // An unresponsive channel only fails when the attempt times out.
        if (!isChannelDown) done({ kind: "succeeded", result: undefined });
        return { abort: (error) => done({ kind: "failed", error }) };
      },
    },
    clock,
    logger: quiet,
  });
  const sentDuring = async (seconds: number, lostAtMs: number | undefined): Promise<string[]> => {
    for (let second = 0; second < seconds; second++) {
      notifier.update("n1", lostAtMs);
      await clock.advance("1s");
    }
    return sent.splice(0);
  };
  assert.deepEqual(await sentDuring(5, undefined), []);
  assert.deepEqual(await sentDuring(12, 1), ["quorum-lost"]);
  isChannelDown = false;
  assert.deepEqual(await sentDuring(60, 1), ["quorum-lost"]);
  assert.deepEqual(await sentDuring(5, undefined), ["recovered"]);
  assert.deepEqual(await sentDuring(60, 2), []);
  assert.deepEqual(await sentDuring(900, 2), ["quorum-lost"]);
});

test.run();
