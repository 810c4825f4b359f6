/**
 * Seeds that once found a bug. They run as regression tests, although changes to the core or the simulator may since
 * have altered the history they produce. They run in an "orderly" world, so a seed from `npm run sim` needs its own
 * test in sim.test.ts.
 */
export const badSeeds: readonly { readonly seed: number; readonly steps: number; readonly found: string }[] = [
  { seed: 1418, steps: 2_000, found: "a leader never learned the result of sending a snapshot" },
  { seed: 2066, steps: 2_000, found: "voters missed the other voters' removal and never elected a leader" },
  { seed: 853, steps: 2_000, found: "a member that couldn't campaign never forgot a dead leader" },
  { seed: 2561, steps: 2_000, found: "a removed leader's longer log blocked elections" },
  { seed: 12169, steps: 300, found: "a new voter never learned of its promotion because the leader was removed" },
  { seed: 400015803, steps: 300, found: "a removed node committed entries after the membership change" },
  { seed: 11079, steps: 1_500, found: "a removed leader couldn't tell the remaining node that it was the sole voter" },
  { seed: 12183, steps: 1_500, found: "a demoted leader's encoded messages didn't inform the new voter" },
  { seed: 73843183, steps: 1_500, found: "a new leader served a read before it knew the commit index" },
  { seed: 157736206, steps: 1_500, found: "without pre-votes, a learner with a higher term never told its leader" },
];
