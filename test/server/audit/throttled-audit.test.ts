import * as assert from "uvu/assert";
import type { AuditEvent } from "../../../src/server/audit/audit-record.ts";
import { ThrottledAuditLog } from "../../../src/server/audit/audit-writer.ts";
import { SimDisk } from "../../support/sim-disk.ts";
import { suite } from "../../support/suite.ts";
import { currentPath, eventOf, openLog, readAll } from "./audit-rig.ts";

const test = suite("throttled audit log");
const unauthorized: AuditEvent = {
  action: "timer.list",
  outcome: "unauthorized",
  status: 401,
  actor: "anonymous",
  role: "none",
  tenant: null,
  reason: "unknown token",
};

test("counts every unauthenticated request in about a megabyte of log per day", async () => {
  const disk = new SimDisk();
  const { log, clock } = openLog(disk);
  const throttled = new ThrottledAuditLog(log, clock);
  const minutes = 120;
  let firstBytes = 0;
  for (let minute = 0; minute < minutes; minute += 1) {
    for (let count = 0; count < 200; count += 1) throttled.record(unauthorized);
    await clock.advance(60_000);
    if (minute === 0) firstBytes = disk.contents(currentPath).length;
  }
  throttled.record(eventOf("known"));
  await throttled.flushed();
  await throttled.close();
  assert.ok(disk.contents(currentPath).length - firstBytes < (1_200_000 * minutes) / (24 * 60));
  const { records } = readAll(disk);
  const counted = records.filter(({ action }) => action === "audit.unauthenticated");
  const individual = records.filter(({ reason }) => reason === "unknown token");
  const sum = counted.reduce((total, { reason }) => total + Number.parseInt(reason ?? "", 10), 0);
  assert.is(sum + individual.length, minutes * 200);
  assert.is(records.at(-1)?.reason, "known");
});

test("flushes pending counts on close and never throttles authenticated requests", async () => {
  const disk = new SimDisk();
  const { log, clock } = openLog(disk);
  const throttled = new ThrottledAuditLog(log, clock);
  for (let count = 0; count < 150; count += 1) {
    throttled.record(unauthorized);
    throttled.record({ ...eventOf("admin"), outcome: "forbidden" });
  }
  await throttled.close();
  const reasons = readAll(disk).records.map(({ reason }) => reason);
  assert.is(reasons.filter((reason) => reason === "admin").length, 150);
  assert.is(reasons.at(-1), "50 more requests without a valid token");
});

test("throttles unknown tokens that a follower rejects because it has no leader", async () => {
  const disk = new SimDisk();
  const { log, clock } = openLog(disk);
  const throttled = new ThrottledAuditLog(log, clock);
  for (let count = 0; count < 150; count += 1)
    throttled.record({ ...unauthorized, outcome: "error", status: 409, reason: "not_leader" });
  await throttled.close();
  assert.is(readAll(disk).records.length, 101);
});

test.run();
