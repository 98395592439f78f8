/** Tells the user which running clusters `raft recover` and `raft restore` have ignored. */

import type { DiscoveredCluster } from "../../client/types.ts";
import { labeled, lines } from "../../diagnostics/format.ts";

/**
 * Formats the warning about a cluster that has our name but another key. With a key from before a
 * rotation, the user's own cluster looks like such a neighbor.
 */
export function formatIgnoredNeighbor({ cluster, nodes }: DiscoveredCluster): string {
  const hosts = [...new Set(nodes.map(({ address }) => address.host))].join(", ");
  return labeled(
    "warning",
    lines(
      `ignoring the running cluster "${cluster}" at ${hosts}, because it has another cluster key`,
      "If that is your own cluster, this machine lacks its current key. In that case, do not start a second one.",
    ),
  );
}
