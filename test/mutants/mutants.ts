import { access } from "./access.ts";
import { authentication } from "./authentication.ts";
import { calls } from "./calls.ts";
import type { Mutant } from "./mutant.ts";
import { raft } from "./raft.ts";
import { requestData } from "./request-data.ts";
import { reservations } from "./reservations.ts";
import { syncs } from "./syncs.ts";
import { tenants } from "./tenants.ts";

export const mutants: readonly Mutant[] = [
  ...access,
  ...authentication,
  ...calls,
  ...raft,
  ...requestData,
  ...reservations,
  ...syncs,
  ...tenants,
];
