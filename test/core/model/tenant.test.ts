import * as assert from "uvu/assert";
import {
  decodeTenantScope,
  encodeTenantScope,
  lookupId,
  parseScopedId,
  parseTimerId,
  scopedId,
  splitScopedId,
  tenantOf,
  withoutTenant,
} from "../../../src/core/model/ids.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("tenant-scoped IDs");
const isInvalid = (error: unknown) => isKronError(error, "KRON_ID_INVALID");

test("splitScopedId() reverses scopedId()", () => {
  for (const [tenant, name] of [
    [null, "report"],
    ["acme", "report"],
    ["a/b", "ü:1"],
  ] as const) {
    const id = scopedId(tenant, name);
    assert.equal(splitScopedId(id), { tenant, name });
    assert.is(tenantOf(id), tenant);
    assert.is(lookupId(tenant, name), id);
  }
});

test("a name can't refer to another tenant's timer", () => {
  const id = scopedId("acme", "report");
  assert.throws(() => scopedId(null, id), isInvalid);
  assert.throws(() => scopedId("other", id), isInvalid);
  assert.throws(() => scopedId(id, "x"), isInvalid);
  assert.throws(() => parseTimerId(id), isInvalid);
  assert.is(lookupId(null, id), undefined);
});

test("parseScopedId() accepts names with and without a tenant", () => {
  for (const id of ["report", scopedId("acme", "report")]) assert.is(parseScopedId(id), id);
  for (const id of [7, "", `acme\u241f`, `acme\u241fa\u241fb`]) assert.throws(() => parseScopedId(id), isInvalid);
});

test("the ID length limit applies to the tenant and name combined", () => {
  assert.is(scopedId("t".repeat(97), "n".repeat(924)).length, 1_022);
  assert.throws(
    () => scopedId("t".repeat(98), "n".repeat(924)),
    (error: unknown) => isKronError(error, "KRON_ID_INVALID") && error.hint?.includes("1021 bytes") === true,
  );
});

test("withoutTenant() strips the tenant from a result's ID, and passes other values through", () => {
  assert.equal(withoutTenant({ id: "acme\u241fdigest" }), { id: "digest" });
  for (const value of [undefined, null, {}, { id: "digest" }]) assert.is(withoutTenant(value), value);
});

test("an encoded scope distinguishes the default namespace from every tenant", () => {
  const scopes = ["acme", null, undefined];
  assert.equal(scopes.map(encodeTenantScope), ["acme", "", undefined]);
  assert.equal(scopes.map(encodeTenantScope).map(decodeTenantScope), scopes);
});

test.run();
