/**
 * Faults that need a `MachineNetwork`, in addition to those in `faults.ts`. Each one restores the cluster before it
 * returns.
 */

import type { ClusterLab } from "./cluster-lab.ts";
import { waitUntilHealthy } from "./faults.ts";
import type { MachineNetwork } from "./machine-network.ts";
import { leaderOf, waitMs } from "./server-cluster.ts";

const flaps = 8;
const maxFlapMs = 400;

/** Returns the faults, bound to `network`. */
export function machineFaults(network: MachineNetwork) {
  return {
    /** The leader is killed while it's unplugged, so its peers never see their connections close. */
    async leaderUnplugged(lab: ClusterLab) {
      const { leader, others } = await lab.roles();
      network.unplug(leader.endpoints);
      await leaderOf(others);
      await lab.checkProgress();
      await leader.kill();
      network.heal();
      await leader.restart();
      await waitUntilHealthy(lab, leader);
    },

    async linkFlapping(lab: ClusterLab) {
      const node = lab.random.pick(lab.nodes);
      for (let remaining = flaps; remaining > 0; remaining -= 1) {
        network.unplug(node.endpoints);
        await waitMs(lab.random.int(0, maxFlapMs));
        network.heal();
        await waitMs(lab.random.int(0, maxFlapMs));
      }
      await lab.checkProgress();
      await waitUntilHealthy(lab, node);
    },

    /** The cluster is healthy, but clients can only reach the followers. */
    async leaderHidden(lab: ClusterLab) {
      const { leader } = await lab.roles();
      network.hide(leader.endpoints);
      await lab.checkProgress();
      network.heal();
      await waitUntilHealthy(lab, leader);
    },
  } satisfies Readonly<Record<string, (lab: ClusterLab) => Promise<void>>>;
}
