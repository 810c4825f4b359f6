/**
 * Injects each fault in turn into an embedded cluster under load. `npm run cluster -- --embedded` runs longer,
 * randomized campaigns.
 */

import { Seeded, seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { embeddedFaults, wrongClockSkipReason } from "./embedded-faults.ts";
import { EmbeddedLab } from "./embedded-lab.ts";
import { ProxyNetwork } from "./proxy-network.ts";

const random = new Seeded(seedFromEnvironment());
console.log(`KRON_SEED=${random.seed}`);

const test = suite("embedded cluster faults");
const network = new ProxyNetwork();
let lab: EmbeddedLab;

test.before(async () => {
  lab = await EmbeddedLab.start({}, network, random.seed);
  await lab.startLoad();
});
for (const [name, inject] of Object.entries(embeddedFaults)) {
  const title = `the cluster recovers from ${name}`;
  if (name === "wrongClock" && wrongClockSkipReason !== undefined) test.skip(title, wrongClockSkipReason);
  else test(title, () => lab.withLogsOnFailure(() => inject(lab, random, network).then(() => lab.waitUntilHealthy())));
}
test("no acknowledged job is lost, and no attempt runs early or twice", async () => {
  console.log(JSON.stringify(await lab.withLogsOnFailure(() => lab.stopAndVerify())));
});
test.after(() => lab.close());
test.run();
