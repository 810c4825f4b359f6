import { readFileSync } from "node:fs";
import * as assert from "uvu/assert";
import { z } from "zod";
import { repositoryPath } from "../../../../scripts/harness/repository-path.ts";
import { fingerprintOf, maskValues, summarizeMessage } from "../../../../src/core/model/runs/error-fingerprint.ts";
import { toLoggedError } from "../../../../src/core/model/runs/logged-error.ts";
import type { ErrorInfo } from "../../../../src/core/views/views.ts";
import { suite } from "../../../support/suite.ts";

const test = suite("error fingerprints");

/** Recorded from Zod, Prisma, pg, fetch, axios, and the AWS SDK, and labeled with what provoked them. */
const samples = readFileSync(repositoryPath("test/golden/library-errors.jsonl"), "utf8")
  .trimEnd()
  .split("\n")
  .map((line) => JSON.parse(line) as ErrorInfo & { readonly cause: string });

const ofError = ({ name, message, code }: ErrorInfo): string => fingerprintOf([name, message, null, code ?? null]);
const ofMessage = (message: string): string => ofError({ name: "Error", message });

test("libraries' errors share a fingerprint exactly when they share a cause", () => {
  for (const a of samples) {
    for (const b of samples) assert.is(ofError(a) === ofError(b), a.cause === b.cause, `${a.cause} and ${b.cause}`);
  }
});

test("an error that was abbreviated to its pattern keeps its fingerprint", () => {
  for (const sample of samples) {
    const message = maskValues(summarizeMessage(sample.message)).replaceAll("…", "...");
    assert.is(ofError({ ...sample, message }), ofError(sample), message);
  }
});

test("a summary has the informative part of a message", () => {
  const summaries = new Map(samples.map(({ cause, message }) => [cause, summarizeMessage(message)]));
  assert.is(summaries.get("Zod 3: amount"), "items[1].amount: Number must be greater than 0");
  assert.is(summaries.get("Prisma: missing"), "prisma.user.create(): Argument `email` is missing.");
  assert.is(summaries.get("axios: refused"), "connect ECONNREFUSED 127.0.0.1:21654");

  assert.is(summarizeMessage(JSON.stringify([{ message: 'No "a"' }], null, 2)), 'No "a"');
  assert.is(summarizeMessage(JSON.stringify([{ id: 1 }], null, 2)), '[ { "id": 1 } ]');
  assert.is(summarizeMessage(`${"x".repeat(99)} (cause: down)`, 30), `${"x".repeat(15)}… (cause: down)`);
});

test("a list of issues has the same fingerprint wherever it's truncated", () => {
  const ofItems = (count: number, padding: number): string => {
    const { error } = z.array(z.string()).safeParse(Array(count).fill(0));
    return fingerprintOf(toLoggedError(new Error(`Order ${"1".repeat(padding)}`, { cause: error })));
  };
  for (let padding = 1; padding < 200; padding++) assert.is(ofItems(40, padding), ofItems(1, 1));
});

test("ignores values that vary between jobs", () => {
  for (const [a, b] of [
    ['Order 4711 of "Ada" failed\n    at a (a.js:1:2)', "Order 9b1deb4d-3b7d of 'Bob' failed"],
    ["Can't reach ada@example.org", "Can't reach bob@example.com"],
    ["Missing rows 1, 2, 3", "Missing rows 4"],
    ["GET https://example.org/users/ada failed", "GET https://example.org/users/bob?full failed"],
    ["Failed query: select\nparams: ada (cause: down)", "Failed query: select\nparams: bob (cause: down)"],
    ['Command "a" failed with exit code 1: "No \\"x\\""', 'Command "a" failed with exit code 1: "No \\"y\\""'],
    [`Job 1 ${"failed ".repeat(99)}`, `Job 1000 ${"failed ".repeat(99)}`],
  ] as const)
    assert.is(ofMessage(a), ofMessage(b), a);
});

test("tells causes apart", () => {
  for (const [template, a, b] of [
    ["Cannot read properties of undefined (reading '%')", "id", "email"],
    ['"%" is required', "id", "email"],
    ['400 {"error":{"message":"%"}}', "Card declined", "No such customer"],
    ['{"statusCode":%}', "404", "503"],
    ["Webhook returned %", "404", "503"],
    ["GET https://%/users failed", "example.org", "example.com"],
    ['Command "%" failed with exit code 1', "backup", "restore"],
    [`${"select ".repeat(200)} (cause: %)`, "deadlock detected", "too many clients"],
  ] as const)
    assert.is.not(ofMessage(template.replace("%", a)), ofMessage(template.replace("%", b)), template);
});

test.run();
