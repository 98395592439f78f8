/** `raft clusters`: what else is on this network. */

import { addressText } from "../base/hosts.ts";
import type { HeardCluster } from "../client/types.ts";
import type { RaftCommand } from "./command.ts";
import { CLIENT_FLAGS, type ClientSession, stateText, withClient } from "./with-client.ts";
import { CommandError, type ExitCode } from "./exit-codes.ts";
import { FLAGS } from "./settings.ts";
import { type Column, left, renderTable } from "./table.ts";

export const clustersCommand: RaftCommand = {
  name: "clusters",
  summary: "lists every cluster that is heard on this network, yours or not",
  words: { hint: "", min: 0, max: 0 },
  args: { json: FLAGS.json, ...CLIENT_FLAGS },
  json: "{clusters: [{cluster, auth, keyDiffers, version, leader: {id, userHost}, waitingFor, nodes: [{id, userHost, address}]}]}",
  examples: [["clusters", "names, leaders, nodes"]],
  exits: [3, 130],
  async run(args, context) {
    const show = async ({ client }: ClientSession): Promise<ExitCode> => {
      const heard = await client.clusters();
      if (heard.length === 0)
        throw new CommandError("no cluster is heard on this network", 3, { clusters: [] });
      const clusters = heard.map((cluster) => ({
        ...cluster,
        nodes: cluster.nodes.map((node) => ({ ...node, address: addressText(node.address) })),
      }));
      const byName = heard.toSorted((a, b) => (a.cluster < b.cluster ? -1 : 1));
      const text = args.on("json") ? JSON.stringify({ clusters }) : renderTable(COLUMNS, byName);
      await context.terminal.out(`${text}\n`);
      return 0;
    };
    return withClient(args, context, show, { ofAllClusters: true });
  },
};

const COLUMNS: readonly Column<HeardCluster>[] = [
  left("CLUSTER", (heard) => heard.cluster),
  left("ACCESS", ({ version, keyDiffers, auth }) =>
    version === "same" ? (keyDiffers ? "other key" : auth) : `${version} raft`,
  ),
  left("STATE", stateText),
  left("NODES", ({ nodes }) => nodes.map((node) => `${node.id} ${node.userHost}`).join(", ")),
];
