/** Preloaded into sample apps so that they print a line once Kron has started. */

import { Kron } from "../../src/index.ts";

const { start } = Kron.prototype;
Kron.prototype.start = async function (this: Kron, ...rest): Promise<void> {
  await start.call(this, ...rest);
  process.stderr.write("Kron is ready\n");
};
