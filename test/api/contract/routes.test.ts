/** Requests and answers over HTTP, as clients and servers write and read them. */

import * as assert from "uvu/assert";
import { fromJson, jsonSchemaOf, toJson } from "../../../src/api/contract/json-codec.ts";
import { requestOf, routes } from "../../../src/api/contract/routes.ts";
import { instant, list, nullable, object, optional, text } from "../../../src/api/contract/schema.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("api/routes");

test("requestOf() puts members into the path, query or body of a route", () => {
  assert.equal(requestOf("timer.cancel", { id: "a/b", abort: true }), {
    method: "DELETE",
    path: "/v1/timers/a%2Fb?abort=true",
    body: undefined,
  });
  assert.equal(requestOf("run.retry", { runId: "run_1", requestId: "r" }, "shop"), {
    method: "POST",
    path: "/v1/runs/run_1/retry?tenant_id=shop",
    body: { request_id: "r" },
  });
  const definition = { id: "a", ifAbsent: true, every: "1h", retry: { maxAttempts: 2 }, payload: { aB: 1 } };
  assert.equal(requestOf("timer.define", definition), {
    method: "PUT",
    path: "/v1/timers/a?if_absent=true",
    body: { every: "1h", retry: { max_attempts: 2 }, payload: { aB: 1 } },
  });
});

test("requestOf() sends unknown members, so that the server can refuse them", () => {
  const { body } = requestOf("timer.update", { id: "a", evry: "1h" } as { id: string });
  assert.equal(body, { evry: "1h" });
});

test("each route has a unique name", () => {
  const ids = Object.values(routes).map(({ id }) => id);
  assert.is(new Set(ids).size, ids.length);
});

const item = object({ runId: text(), endedAtMs: nullable(instant()), noteText: optional(text()) });

test("fromJson() reads what toJson() has written", () => {
  const value = [
    { runId: "1", endedAtMs: 1_000 },
    { runId: "2", endedAtMs: undefined, noteText: "x" },
  ];
  const json = toJson(list(item), value);
  assert.equal(json, [
    { run_id: "1", ended_at: "1970-01-01T00:00:01.000Z" },
    { run_id: "2", ended_at: null, note_text: "x" },
  ]);
  assert.equal(fromJson(list(item), json), value);
  assert.equal(jsonSchemaOf(item.json).required, ["run_id", "ended_at"]);
});

test("fromJson() names a member of another type, and ignores unknown and missing ones", () => {
  assert.equal(fromJson(item, { run_id: "1", new_member: 1 }), { runId: "1" });
  try {
    fromJson(item, { run_id: 1 });
    assert.unreachable();
  } catch (error) {
    assert.ok(isKronError(error, "KRON_HTTP_FAILED"));
    assert.match((error as Error).message, /Expected run_id to be of type string, got/);
  }
});

test.run();
