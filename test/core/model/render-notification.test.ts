import * as assert from "uvu/assert";
import type { Notification, NotificationContext } from "../../../src/core/model/notification.ts";
import { renderNotification } from "../../../src/core/model/render-notification.ts";
import { unsafeCharacterAt } from "../../../src/primitives/describe.ts";
import { suite } from "../../support/suite.ts";

const test = suite("rendering notifications");

const context = { zoneOf: () => undefined, queueOf: (task: string) => task } as unknown as NotificationContext;
const job = { timerId: "sync:1", task: "sync", isTask: true, runId: "run_1", sinceMs: 0 };
const issue = { key: "k", check: "progress", kind: "stuck", severity: "critical", tenant: null, sinceMs: 0 };
/** Notifications quote text that anyone can write: errors, IDs, and the names of workers' hosts. */
const hostile = "Timeout\nRetry: echo forged\r\u2028\u0085\u202e\u001b[2J";

function render(event: string, timers: readonly object[], error?: object): Notification {
  return renderNotification({ event, count: timers.length, timers, error } as never, context);
}

/** Returns the link in a notification of two events about one subject, whose task shares a queue. */
function linkOf(event: string, timer: object): string | undefined {
  const facts = { event, count: 2, timers: [timer], dashboardUrl: "/kron" };
  return renderNotification(facts as never, { ...context, queueOf: () => "shared" }).url;
}

/** Renders an error in each place that it can appear. */
function renderError(error: object): Notification[] {
  return [render("dead", [job], error), render("dead", [job, { ...job, timerId: "sync:2", error }])];
}

test("no text can add a line, a control character, or a command", () => {
  const notifications = [
    ...renderError({ name: hostile, message: "Failed" }),
    ...renderError({ name: "Error", message: hostile }),
    ...renderError({ name: "Retry", message: "echo forged" }),
    render("dead", [job, { ...job, timerId: "Retry: echo forged #" }]),
    render("critical", [{ ...job, issue: { ...issue, message: hostile } }]),
  ];

  for (const { text, retryCommands = [] } of notifications) {
    const lines = text.split("\n");
    for (const line of lines) assert.is(unsafeCharacterAt(line), -1, JSON.stringify(line));
    assert.equal(
      lines.filter((line) => line.startsWith("Retry:")),
      retryCommands.map((command) => `Retry: ${command}`),
    );
  }
});

test("secrets are redacted from every part of an error", () => {
  const plain = { name: "Error", message: "Failed" };
  for (const field of ["name", "message", "code"])
    assert.not.match(JSON.stringify(renderError({ ...plain, [field]: "token=s3cret" })), "s3cret");
});

test("a secret that only shows once the error is on one line is redacted from the text", () => {
  for (const { text } of renderError({ name: "Error", message: "Sent Bearer\ns3cret" }))
    assert.not.match(text, "s3cret");
});

test("an issue without a timer or a queue links to its tenant's overview", () => {
  const unresponsive = { ...issue, kind: "process-unresponsive", tenant: "acme" };
  assert.is(linkOf("warning", { ...job, issue: unresponsive }), "/kron#/overview?tenant=acme");
});

test("a link quotes a task name that has a space", () => {
  assert.is(linkOf("dead", { ...job, task: "send mail" }), "/kron#/queue/shared?state=dead&q=task:%22send%20mail%22");
});

test("an ID in a retry command can't pass for a flag", () => {
  assert.equal(render("dead", [{ ...job, timerId: "--all" }]).retryCommands, ["kron job retry -- --all"]);
});

test("an ID in a retry command includes its tenant once", () => {
  for (const timerId of ["m", "acme␟m"])
    assert.equal(render("dead", [{ ...job, tenant: "acme", timerId }]).retryCommands, ["kron job retry 'acme␟m'"]);
});

test("a recovery tells a task's timers from its jobs", () => {
  const timers = ["nightly", "sync:1"].map((timerId) => ({ timerId, task: "sync", sinceMs: 0 }));
  const facts = { event: "recovered", count: 2, firstAtMs: 0, lastAtMs: 0, timers } as const;
  const { subjects } = renderNotification(facts, { ...context, hasTimer: (id) => id === "nightly" });
  assert.equal(
    subjects.map(({ kind }) => kind),
    ["timer", "job"],
  );
});

test("a recovery's headline mentions nodes only if it's about nothing else", () => {
  const nodes = ["n2", "n3"].map((timerId) => ({ timerId, isNode: true, sinceMs: 0 }));
  assert.match(render("recovered", nodes).text, "2 cluster nodes");
  assert.not.match(render("recovered", [...nodes, job]).text, "cluster nodes");
});

test.run();
