import { access } from "./access.ts";
import { calls } from "./calls.ts";
import type { Mutant } from "./mutant.ts";
import { raft } from "./raft.ts";
import { requestData } from "./request-data.ts";
import { reservations } from "./reservations.ts";
import { syncs } from "./syncs.ts";

export const mutants: readonly Mutant[] = [...syncs, ...access, ...requestData, ...reservations, ...calls, ...raft];
