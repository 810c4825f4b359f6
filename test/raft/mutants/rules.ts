/** Runs the protocol tests that should kill each mutant, in one process. */

import "../core/storage-writes.test.ts";
import "../core/election.test.ts";
import "../core/limits.test.ts";
import "../core/membership-change.test.ts";
import "../core/quorum.test.ts";
import "../core/reads.test.ts";
import "../core/replication.test.ts";
import "../core/snapshot.test.ts";
