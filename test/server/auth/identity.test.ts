import * as assert from "uvu/assert";
import { type Role, roles } from "../../../src/core/state/tokens.ts";
import { allows } from "../../../src/server/auth/identity.ts";
import { suite } from "../../support/suite.ts";

const test = suite("roles");

test("allows() implements the role matrix", () => {
  // Each row is a token's role. The columns are the required roles, in the order of `required`.
  const required: readonly Role[] = ["reader", "worker", "operator", "admin", "raft"];
  const matrix: Readonly<Record<Role, string>> = {
    reader: "x....",
    worker: ".x...",
    operator: "x.x..",
    admin: "xxxxx",
    raft: "....x",
  };
  for (const role of roles) {
    assert.is(required.map((requiredRole) => (allows(role, requiredRole) ? "x" : ".")).join(""), matrix[role], role);
  }
  assert.equal([...roles].sort(), Object.keys(matrix).sort());
});

test.run();
