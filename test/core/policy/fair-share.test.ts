import { equal, is } from "uvu/assert";
import type { Tenant } from "../../../src/core/model/ids.ts";
import { pickEviction, TenantQuota, takeRoundRobin } from "../../../src/core/policy/fair-share.ts";
import { suite } from "../../support/suite.ts";

const test = suite("tenant fairness");

function acquireAll(quota: TenantQuota, tenant: Tenant): number {
  let count = 0;
  while (quota.tryAcquire(tenant)) count += 1;
  return count;
}

test("a tenant gets half the free capacity, and callers without a tenant get the rest", () => {
  const quota = new TenantQuota(16);
  equal(
    ["a", "b", null, "c"].map((tenant) => acquireAll(quota, tenant)),
    [8, 4, 4, 0],
  );
});

test("release() restores a tenant's quota", () => {
  const quota = new TenantQuota(4);
  for (let count = acquireAll(quota, "a"); count > 0; count--) quota.release("a");
  is(acquireAll(quota, "a"), 2);
});

test("pickEviction() picks the first entry of the owner with the most entries", () => {
  is(pickEviction(new Map([..."abcbb"].map((owner, key) => [key, { owner }]))), 1);
});

test("takeRoundRobin() interleaves lists, skips duplicates and stops at the limit", () => {
  const lists = [[1, 2, 3, 4], [], [5, 2]];
  equal(
    [0, 1, 3, 9].map((limit) => takeRoundRobin(lists, limit)),
    [[], [1], [1, 5, 2], [1, 5, 2, 3, 4]],
  );
});

test.run();
