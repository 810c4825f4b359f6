/** An app whose batch handler never returns. Its argument is its options, as JSON. */

import { batch, Kron } from "../../src/index.ts";

const kron = new Kron({ ...JSON.parse(process.argv[2] ?? ""), logger: false, snapshot: "file" });
kron.task(
  "track",
  batch({ size: 4 }, () => new Promise<void>(() => console.log("called"))),
);
await kron.start();
console.log("started");
