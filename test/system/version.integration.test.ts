/** `registry/old-node.test.ts` repeats this on real releases. */

import { checkRefuses } from "../support/old-node.ts";
import { suite } from "../support/suite.ts";

const test = suite("Node.js version check");

test("the CLI and every entry point refuse a Node.js that lacks the newest built-ins", () => {
  checkRefuses(process.execPath, "--import=data:text/javascript,delete Map.prototype.getOrInsertComputed");
});

test.run();
