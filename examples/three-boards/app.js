// A greenhouse controller that keeps running when any one of its three boards dies. To try it on one machine, run this in three
// terminals, with n1, n2, and n3:
//
//   CLUSTER_SECRET=an-example-secret-for-local-use-only node examples/three-boards/app.js n1
//
// On real boards, set PEERS to their three addresses, and see docs/guide/three-boards.md.

import { kron } from "kron-scheduler";

const id = process.argv[2];
const [n1, n2, n3] = (process.env.PEERS ?? "127.0.0.1:7381,127.0.0.1:7382,127.0.0.1:7383").split(",");

kron.configure({
  dataDir: `.kron-${id}`,
  profile: "edge",
  cluster: { id, peers: { n1, n2, n3 }, secret: process.env.CLUSTER_SECRET },
});

// Runs on whichever board is available.
await kron.schedule("report", { every: "2s" }, () => console.log("Reporting the temperature"));

// The valve is wired to n2, so only n2 defines the task. While it's down, watering is recorded as missed instead of running late.
if (id === "n2") kron.task("open-valve", () => console.log("Opening the valve"));
await kron.schedule("water", { every: "3s", task: "open-valve", expireAfter: "1s" });

// A node that has failed stays down, so exit and let the service manager restart the app.
kron.on("error", (error) => {
  console.error(error);
  process.exit(1);
});

await kron.start({ signals: true }); // Waits for the other boards.
console.log("Ready");
