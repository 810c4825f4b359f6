import * as assert from "uvu/assert";
import { apply } from "../../../src/core/apply/apply.ts";
import { Kind, type LogRecord } from "../../../src/core/model/record.ts";
import { State } from "../../../src/core/state/state.ts";
import { fromLoggedToken, type LoggedToken, maxTokens, toLoggedToken } from "../../../src/core/state/tokens.ts";
import { suite } from "../../support/suite.ts";

const test = suite("token records");

const token = (name: string, digit: number, expiresAtMs: number | null = null): LoggedToken => {
  return [name, String(digit).repeat(64), "reader", null, null, expiresAtMs];
};

/** Returns the record's error code, or "accepted". */
function write(state: State, atMs: number, record: LogRecord): string | undefined {
  const [outcome] = apply(state, state.appliedIndex + 1, 1, [atMs, record]).outcomes;
  return outcome?.kind === "rejected" ? outcome.code : outcome?.kind;
}

const expiries = ({ tokens }: State) => tokens?.map(({ digest, expiresAtMs }) => [Number(digest[0]), expiresAtMs]);

test("a live token's name can be reused only by rotating it, and a repeated request has no effect", () => {
  const state = new State();
  assert.is(write(state, 0, [Kind.TOKEN_CREATED, token("ci", 1)]), "accepted");
  assert.is(write(state, 0, [Kind.TOKEN_CREATED, token("ci", 1)]), "accepted");
  assert.is(write(state, 0, [Kind.TOKEN_CREATED, token("ci", 2)]), "KRON_CONFLICT");
  assert.equal(expiries(state), [[1, null]]);
  write(state, 10, [Kind.TOKEN_CREATED, token("ci", 2), 100]);
  write(state, 20, [Kind.TOKEN_CREATED, token("ci", 3, 900), 500]);
  assert.equal(
    expiries(state),
    [
      [1, 110],
      [2, 520],
      [3, 900],
    ],
    "a rotation never extends a token's lifetime",
  );
  assert.is(write(state, 900, [Kind.TOKEN_CREATED, token("ci", 4)]), "accepted");
  assert.equal(expiries(state), [[4, null]]);
});

test("an import can't bring back a revoked token", () => {
  const state = new State();
  const file: LogRecord = [Kind.TOKENS_IMPORTED, [token("ci", 1), token("ci", 2)]];
  assert.is(write(state, 0, [Kind.TOKEN_REVOKED, "ci"]), "KRON_CONFLICT");
  assert.is(state.tokens, undefined);
  assert.equal([write(state, 0, file), write(state, 0, [Kind.TOKEN_REVOKED, "ci"])], ["accepted", "accepted"]);
  assert.equal([write(state, 0, file), state.tokens], ["KRON_CONFLICT", []]);
});

test("rejects tokens beyond the limit", () => {
  const state = new State();
  write(state, 0, [Kind.TOKENS_IMPORTED, Array.from({ length: maxTokens }, (_, n) => token(`t${n}`, 1))]);
  assert.equal(
    [write(state, 0, [Kind.TOKEN_CREATED, token("ci", 2)]), state.tokens?.length],
    ["KRON_LIMIT_REACHED", maxTokens],
  );
});

test("a worker's token keeps the tasks that it may invoke", () => {
  const logged: LoggedToken = ["resizer", "1".repeat(64), "worker", null, null, null, ["resize"]];
  assert.equal(fromLoggedToken(logged).invoke, ["resize"]);
  assert.equal(toLoggedToken(fromLoggedToken(logged)), logged);
});

test.run();
