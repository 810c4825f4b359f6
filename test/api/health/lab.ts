import * as assert from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import type { HealthIssue } from "../../../src/core/health/health.ts";
import { Kron, type KronOptions } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { freshDirectory } from "../../support/runtimes.ts";
import { type Lab, summarize } from "./scenarios.ts";

export function openLab(options: KronOptions = {}, clock = new VirtualClock()): Lab {
  const kron = new Kron({ dataDir: freshDirectory(), logger: quiet, snapshot: "file", clock, ...options });
  const expect = async (...issues: readonly string[]): Promise<HealthIssue> => {
    const health = await kron.health();
    assert.equal(summarize(health), issues);
    assert.is(health.status, issues[0]?.split(" ")[0] ?? "ok");
    return health.issues[0] as HealthIssue;
  };
  return { kron, clock, expect };
}

export async function withLab(play: (lab: Lab) => Promise<void>, lab = openLab()): Promise<void> {
  await lab.kron.start();
  try {
    await play(lab);
  } finally {
    await lab.kron.shutdown({ drain: 0 });
  }
}
