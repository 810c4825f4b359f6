/** The `target` field of audit records. */

import { equal, is, match } from "uvu/assert";
import { operations } from "../../../src/contract/operations.ts";
import { AuditChain, emptyChain, formatAuditLine, nextRecord } from "../../../src/server/audit/audit-record.ts";
import { auditTarget } from "../../../src/server/audit/audit-target.ts";
import { suite } from "../../support/suite.ts";
import { startRig } from "../http/http-rig.ts";
import { eventOf } from "./audit-rig.ts";

const test = suite("audit target");

test("a request's record names its target, whether or not it succeeds, but never its payload", async () => {
  const rig = await startRig();
  const timer = { task: "mail", every: "1h", payload: "secret" };
  const cases: readonly (readonly [request: string, token: string, body: unknown, target: string | undefined])[] = [
    ["POST /v1/timers", "admin", { ...timer, id: "a" }, "timer=a task=mail"],
    ["PUT /v1/timers/b?tenant_id=acme", "admin", timer, "tenant=acme timer=b task=mail"],
    ["POST /v1/jobs/j/signals", "admin", { name: "go", value: "secret" }, "timer=j signal=go"],
    ["DELETE /v1/timers/a", "reader", undefined, "timer=a"],
    ["DELETE /v1/timers/a", "wrong", undefined, undefined],
    ["POST /v1/timers/x%20timer%3Dy/pause", "admin", undefined, 'timer="x timer=y"'],
    ["POST /v1/runs/r1/fail", "worker", { worker_id: "w", fencing_token: 1, error: "secret" }, "run=r1 worker=w"],
    [
      "POST /v1/timer-changes",
      "admin",
      { action: "pause", prefix: "a", dry_run: true },
      "action=pause dry_run=true prefix=a",
    ],
    [
      "POST /v1/jobs",
      "admin",
      {
        jobs: [
          { task: "mail", id: "c" },
          { task: "mail", id: "d" },
        ],
      },
      "timer=c timer=d task=mail",
    ],
    ["POST /v1/cluster/leave", "admin", { node_id: "n3" }, "node=n3"],
    ["GET /v1/timers", "reader", undefined, undefined],
  ];
  try {
    for (const [request, token, body] of cases)
      await rig.send(...(request.split(" ") as [string, string]), { token, body });
    equal(
      rig.audited.map(({ target }) => target),
      cases.map(([, , , target]) => target),
    );
  } finally {
    await rig.close();
  }
});

test("truncates a long list of targets and records its length", () => {
  const ids = Array.from({ length: 500 }, (_, index) => `t${index}`);
  match(auditTarget({ ids }, null) ?? "", /^timer_count=500 timer=t0 .* timer=t9$/);
});

test("the hash covers the target", () => {
  const line = formatAuditLine(nextRecord(emptyChain, { ...eventOf("reason"), target: "timer=a" }, "n1", 0));
  is(new AuditChain().check(line, 1).kind, "good");
  for (const changed of [line.replace("timer=a", "timer=b"), line.replace('"target":"timer=a",', "")]) {
    is(new AuditChain().check(changed, 1).kind, "bad");
  }
});

test("records every field of a bulk change, each under its own label", () => {
  for (const name of ["job.change", "timer.change", "queue.clear"] as const) {
    const fields = Object.keys(operations[name].input.fields).filter((field) => !/^(tenant|by|requestId)$/.test(field));
    for (const value of ["x", 0, true]) {
      const target = auditTarget(Object.fromEntries(fields.map((field) => [field, value])), null);
      is(target?.split(" ").length, fields.length, target);
    }
  }
  is(auditTarget({ action: "cancel", ids: [], asOf: 5 }, null), "action=cancel timer_count=0 as_of=5");
});

test("omits fields that may hold secrets", () => {
  const fields = ["payload", "options", "token", "tokens", "command", "http", "heartbeat", "result", "cursor", "error"];
  is(auditTarget(Object.fromEntries(fields.map((field) => [field, "secret"])), null), undefined);
});

test("leaves out the text that a filter searches for, which may be the data that's being erased", () => {
  const query = 'dead joe@example.org group:"a b" to:joe@example.org Error:"550 joe" state:ohio is:held';
  is(
    auditTarget({ action: "remove", query, text: ["joe", "ohio"], error: "joe" }, null),
    'action=remove error="***" text="***" query="dead *** group:\\"a b\\" *** *** *** is:held"',
  );
});

test("long values can't push the other fields out of a record", () => {
  const ids = Array.from({ length: 10 }, (_, index) => String(index).repeat(200));
  match(auditTarget({ action: "cancel", ids, abort: true }, null) ?? "", /^action=cancel abort=true timer=0/);
});

test.run();
