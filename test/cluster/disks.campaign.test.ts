import { join } from "node:path";
import { Seeded, seedFromEnvironment } from "../support/seeded.ts";
import { emptyDisk, fillDisk, mountDisk } from "../support/small-disk.ts";
import { suite } from "../support/suite.ts";
import { ClusterLab } from "./cluster-lab.ts";
import { waitUntilHealthy } from "./faults.ts";
import { ProxyNetwork } from "./proxy-network.ts";
import { ensureFirstNodeLeads, leaderOf, startServer, waitForVoters } from "./server-cluster.ts";

const test = suite("cluster with a full disk", 150_000);
const random = new Seeded(seedFromEnvironment());
console.log(`KRON_SEED=${random.seed}`);
const payload = "x".repeat(100_000);

const disk = mountDisk(48);

if (disk === undefined) test.skip("a full disk", "mounting a small disk requires root");
else {
  test("a leader with a full disk transfers leadership, and recovers as a follower once space is freed", async () => {
    const network = new ProxyNetwork();
    const small = await startServer(network, [], { dataDir: join(disk, ".kron") });
    const others = [await startServer(network, [small]), await startServer(network, [small])];
    await waitForVoters([small, ...others]);
    const lab = await ClusterLab.forCluster(network, [small, ...others], random);
    await lab.withLogsOnFailure(async () => {
      await ensureFirstNodeLeads(lab.nodes);
      fillDisk(disk);
      for (let number = 0; (await leaderOf(lab.nodes)) === small || number < 40; number += 1) {
        await lab.schedule(`large-${number}`, { every: "1h", task: "none", payload });
      }
      await lab.checkProgress();
      emptyDisk(disk);
      await waitUntilHealthy(lab, small);
      await lab.stopAndVerify();
    });
    await lab.close();
  });
}

test.run();
