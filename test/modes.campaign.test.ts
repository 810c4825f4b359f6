/** Many more random sequences than `modes.integration.test.ts` has time for. Set `KRON_ROUNDS` to choose how many. */

import { Comparison } from "./modes/compare.ts";
import { routesOf } from "./modes/routes.ts";
import { createSequences } from "./modes/sequences.ts";
import { deploy, modes, skipReasonOf, variants } from "./support/modes.ts";
import { suite } from "./support/suite.ts";

/** A read only waits two seconds for the outbox, so the deployments stay small and lightly loaded. */
const sequencesPerDeployment = 100;
const concurrency = 8;

const remaining = Object.entries(createSequences(Number(process.env.KRON_ROUNDS ?? 500)));
const comparisons: Comparison[] = [];
while (remaining.length > 0)
  comparisons.push(new Comparison(Object.fromEntries(remaining.splice(0, sequencesPerDeployment)), { concurrency }));

for (const mode of [...modes, ...variants]) {
  const test = suite(`random sequences in ${mode} mode`, 900_000);
  test.skipRest(skipReasonOf(mode));

  for (const route of routesOf(mode)) {
    test(`results from ${route.name} match embedded mode`, async () => {
      for (const comparison of comparisons) {
        const deployment = await deploy(mode);
        await comparison.check(deployment, route).finally(deployment.close);
      }
    });
  }

  test.run();
}
