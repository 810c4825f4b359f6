/** Many more random sequences than `modes.integration.test.ts` has time for. Set `KRON_ROUNDS` to choose how many. */

import { Comparison } from "./modes/compare.ts";
import { routesOf } from "./modes/routes.ts";
import { createSequences } from "./modes/sequences.ts";
import { deploy, modes, skipReasonOf, variants } from "./support/modes.ts";
import { suite } from "./support/suite.ts";

const comparison = new Comparison(createSequences(Number(process.env.KRON_ROUNDS ?? 500)), { concurrency: 32 });

for (const mode of [...modes, ...variants]) {
  const test = suite(`random sequences in ${mode} mode`, 900_000);
  test.skipRest(skipReasonOf(mode));

  for (const route of routesOf(mode)) {
    test(`results from ${route.name} match embedded mode`, async () => {
      const deployment = await deploy(mode);
      await comparison.check(deployment, route).finally(deployment.close);
    });
  }

  test.run();
}
