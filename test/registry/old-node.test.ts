/** An old Node.js has to parse and link Kron's entry points before it reaches the version check. */

import { checkRefuses } from "../support/old-node.ts";
import { suite } from "../support/suite.ts";
import { UserProject } from "./user-project.ts";

const test = suite("unsupported Node.js releases");

for (const major of [20, 22, 24]) {
  test(`Node.js ${major} gets a clear error`, () => {
    checkRefuses(new UserProject().run(`npx -y -p node@${major} node -p process.execPath`).trim());
  });
}

test.run();
