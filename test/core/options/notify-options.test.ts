import * as assert from "uvu/assert";
import {
  decodeDefinition,
  definitionKey,
  encodeDefinition,
  ownDefinition,
} from "../../../src/core/model/items/definition-codec.ts";
import { isNotifyRule } from "../../../src/core/model/record-shape.ts";
import { renderNotification } from "../../../src/core/model/render-notification.ts";
import { scheduleOptionsOf } from "../../../src/core/options/definition-options.ts";
import { parseNotify } from "../../../src/core/options/notify-options.ts";
import { parseScheduleOptions } from "../../../src/core/options/options.ts";
import { redactDefinition, redactedOptions, redactValue } from "../../../src/core/views/redact.ts";
import { suite } from "../../support/suite.ts";

const test = suite("notification options");
const http = "https://s3cret.example/s3cret?sig=s3cret";
const reference = ["$", "{env:HOOK}"].join("");
const parse = (options: object) => parseScheduleOptions("t", { every: "1h", ...options }, () => undefined).definition;
const context = { zoneOf: () => undefined, queueOf: (task: string) => (task === "solo" ? task : "mail") };
const definitionOf = (rule: object) => decodeDefinition(parseNotify([rule])[0]?.[0]);

test("explains an invalid rule without revealing its URL", () => {
  const cases: [unknown, RegExp][] = [
    [http, /notify to be an array of 0 to 20 items, got a string/],
    [{ http }, /notify to be an array of 0 to 20 items, got an object/],
    [Array(21).fill({ http }), /got 21/],
    [[http], /notify\[0\] to be a plain object, got a string/],
    [[{ http: undefined }], /got none notify\[0\].http is undefined/],
    [[{}], /got none For example, notify/],
    [[{ http, task: "a" }], /got http and task/],
    [[{ url: http }], /Unknown option: "notify\[0\].url"/],
    [[{ http: http.slice(8) }], /notify\[0\].http to start with http/],
    [[{ http, on: ["dad"] }], /got "dad" Did you mean "dead"/],
    [[{ http, on: [] }], /notify\[0\].on to be an array of 1/],
    [[{ http, format: "xml" }], /notify\[0\].format to be one of/],
    [[{ http, dashboardUrl: "example.com/kron" }], /notify\[0\].dashboardUrl to start with http/],
    [[{ http, dashboardUrl: http.padEnd(201, "x") }], /notify\[0\].dashboardUrl to have at most 200 characters/],
    [[{ http, batchWindow: "2d" }], /notify\[0\].batchWindow/],
    [[{ task: "a", format: "slack" }], /format requires http, and can't be used with task/],
    [[{ command: `curl ${http}` }], /notify\[0\].command to be an array of 1 to 100 items, got a string/],
  ];
  for (const [value, expected] of cases) {
    assert.throws(
      () => parseNotify(value),
      ({ message, hint }: { message: string; hint: string }) => {
        assert.not.match(`${message} ${hint}`, "s3cret");
        assert.match(`${message} ${hint}`, expected);
        return true;
      },
    );
  }
});

test("isNotifyRule() accepts only rules with a notification definition", () => {
  const [rule = []] = parseNotify([{ http: reference, format: "teams", match: ["a*"], name: "shop" }]);
  const others = [encodeDefinition(parse({})), 1, "x"].map((definition) => [definition, ...rule.slice(1)]);
  assert.equal([rule, ...others, [], null].map(isNotifyRule), [true, false, false, false, false, false]);
});

test("expect, heartbeat, and onDead round-trip as part of a definition", () => {
  const options = { expect: { within: "2h" }, heartbeat: http, onDead: "alert" };
  const definitions = [{}, options, ...Object.entries(options).map(([name, value]) => ({ [name]: value }))].map(parse);
  assert.is(new Set(definitions.map(definitionKey)).size, 5);
  for (const definition of [...definitions, parse({ ...options, task: "a" })]) {
    assert.equal(decodeDefinition(encodeDefinition(definition)), definition);
    assert.equal(parse(scheduleOptionsOf(definition, 0)), definition);
    assert.is(ownDefinition(definition).onDead, definition.onDead);
  }
  assert.throws(() => parse({ expect: "2h" }), /Expected expect to be an object/);
  assert.throws(() => parse({ expect: { within: 999 } }), /expect.within/);
  assert.throws(() => parse({ heartbeat: "https://[redacted]" }), /heartbeat to have a valid host/);
});

test("redaction hides every part of a webhook URL", () => {
  const rules = [{ http, headers: { "x-own": "s3cret" } }, { command: ["curl", "-d@-", http] }];
  const redacted = [...rules.map(definitionOf), parse({ heartbeat: http })].map((each) => redactDefinition(each));
  assert.not.match(JSON.stringify(redacted), "s3cret");
  assert.equal(redactedOptions({ kind: "callback" }, redacted[2]?.heartbeat), ["heartbeat"]);
  assert.is(redactDefinition(parse({ heartbeat: reference })).heartbeat, reference);
  const config = { notify: [{ ...rules[0], batchWindow: 5 }, rules[1]], timers: { t: { heartbeat: http } } };
  assert.not.match(JSON.stringify(redactValue(config)), "s3cret");
});

test("renderNotification() adds the message to a test notification", () => {
  const sent = renderNotification({ event: "test", timers: [] } as never, context);
  assert.equal(sent, { event: "test", subjects: [], text: "Kron: this is a test. Notifications are working." });
});

test("renderNotification() links to the most specific page, and says how to retry", () => {
  const dashboardUrl = parseNotify([{ http, dashboardUrl: "https://shop.example/kron#/queues" }])[0]?.[6];
  const job = { timerId: "a/b (1)", task: "receipt", isTask: true, runId: "run_1" };
  const jobs = { ...job, count: 2 };
  const byTask = "job retry --task receipt --state dead";
  const cases: [event: string, timers: object[], route: string, ...retryArgs: string[]][] = [
    ["dead", [{ timerId: "import", runId: "run_1" }], "run/import?run=run_1", "job retry --timer import --state dead"],
    ["dead", [job], "job/a%2Fb%20%281%29", "job retry 'a/b (1)'"],
    ["dead", [jobs], "queue/mail?state=dead&q=task:receipt", byTask],
    [
      "dead",
      [{ ...jobs, task: "solo", tenant: "acme" }],
      "queue/solo?state=dead&tenant=acme",
      "job retry --task solo --state dead --tenant acme",
    ],
    [
      "dead",
      [{ timerId: "-x" }, { timerId: "y", tenant: "acme" }, jobs],
      "overview",
      "job retry --timer -x --state dead",
      "job retry --timer y --state dead --tenant acme",
      byTask,
    ],
    ["critical", [{ timerId: "mail", issue: { kind: "crash-loop", queue: "mail", tenant: null } }], "overview"],
    ["late", [{ timerId: "import" }], "timer/import"],
    ["recovered", [job], "queue/mail"],
    ["node-lost", [{ timerId: "n2", isNode: true }], "processes"],
    ["test", [], "overview"],
  ];
  for (const [event, entries, route, ...retryArgs] of cases) {
    const timers = entries.map((entry) => ({ sinceMs: 0, count: 1, ...entry }));
    const facts = { event, timers, count: timers.reduce((sum, { count }) => sum + count, 0), dashboardUrl };
    const { url, retryCommands = [], text } = renderNotification(facts as never, context);
    assert.is(url, `https://shop.example/kron#/${route}`);
    assert.equal(
      retryCommands,
      retryArgs.map((args) => `kron ${args}`),
    );
    assert.ok(text.endsWith(`\n${url}`) && retryCommands.every((command) => text.includes(command)), text);
  }
});

test.run();
