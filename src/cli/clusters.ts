/** `raft clusters`: what else is on this network. */

import { addressText } from "../base/hosts.ts";
import type { HeardCluster } from "../client/types.ts";
import type { CommandContext, RaftCommand } from "./command.ts";
import { CLIENT_FLAGS, type ClientSession, stateText, withClient } from "./with-client.ts";
import { CommandError, type ExitCode } from "./exit-codes.ts";
import { FLAGS, type SettingsReader } from "./settings.ts";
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
    return withClient(args, context, (session) => show(session, args, context), {
      ofAllClusters: true,
    });
  },
};

async function show(
  { client }: ClientSession,
  args: SettingsReader,
  { terminal }: CommandContext,
): Promise<ExitCode> {
  const heard = await client.clusters();
  if (heard.length === 0)
    throw new CommandError("no cluster is heard on this network", 3, { clusters: [] });
  const clusters = heard.map((cluster) => ({
    ...cluster,
    nodes: cluster.nodes.map((node) => ({ ...node, address: addressText(node.address) })),
  }));
  const byName = heard.toSorted((a, b) => (a.cluster < b.cluster ? -1 : 1));
  const text = args.on("json") ? JSON.stringify({ clusters }) : renderTable(COLUMNS, byName);
  await terminal.out(`${text}\n`);
  return 0;
}

const COLUMNS: readonly Column<HeardCluster>[] = [
  left("CLUSTER", (heard) => heard.cluster),
  left("ACCESS", ({ version, keyDiffers, auth }) =>
    version === "same" ? (keyDiffers ? "other key" : auth) : `${version} raft`,
  ),
  left("STATE", stateText),
  left("NODES", ({ nodes }) => nodes.map((node) => `${node.id} ${node.userHost}`).join(", ")),
];
