/** Keeps a demo and the nodes of another user of this machine from sharing a name. */

import { type Address, fallbackPorts } from "../../base/hosts.ts";
import { findSocketOwner, toLocalUser } from "../../base/os/posix/socket-owner.ts";
import { DEFAULT_VOTER_COUNT } from "../../base/peer-spec.ts";
import { printable } from "../../base/text.ts";
import { advice } from "../../diagnostics/format.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import type { UpSettings } from "./node-options.ts";

const LOOPBACK_HOST = "127.0.0.1";
const OTHER_LOOPBACK_HOST = "127.0.0.2";

/**
 * Refuses to start nodes without a key if another user runs a node of that name on this machine,
 * and either side is a demo. The nodes would ignore each other, and commands would find two
 * clusters. A single node with `--insecure` passes, because that is how a user joins a shared demo.
 *
 * @throws {CommandError} With exit code 8.
 */
export async function checkNoForeignDemo(
  { nodes: [node], isParent, isChild }: UpSettings,
  context: CommandContext,
): Promise<void> {
  const { key, multicastPort, isDemo = false, isInsecure } = node;
  if (isChild || key.auth === "key" || (isInsecure && !isParent)) return;
  // A survey takes a second, so skip it unless another user has one of the ports of nodes. A
  // single node conflicts only with a demo, whose nodes listen on 127.0.0.1 alone. A socket that
  // the kernel also finds for 127.0.0.2 listens on all addresses, so it belongs to no demo.
  const isSuspect = (port: number): boolean =>
    isForeign({ host: LOOPBACK_HOST, port }) &&
    (isDemo || !isForeign({ host: OTHER_LOOPBACK_HOST, port }));
  if (!fallbackPorts(0).some(isSuspect)) return;
  const { RaftClient } = await import("../../client/client.ts");
  const client = await RaftClient.connect({ key, multicastPort, loopbackOnly: true });
  const nodes = await client.survey((survey) => survey.nodes()).finally(() => client.close());
  const foreign = nodes.find(
    ({ connection, report }) =>
      (isDemo || report.isInLocalCluster === true) && isForeign(connection.remote.address),
  )?.hello;
  if (foreign === undefined) return;
  const message = advice(
    `cannot start cluster "${key.cluster}", because another user (${printable(foreign.userHost)}) runs a cluster of that name on this machine\nChoose a name of your own, and give it to each of your commands:`,
    `${context.executable} up --local ${isParent ? node.initialVoters.length : DEFAULT_VOTER_COUNT} --cluster NAME`,
  );
  throw new CommandError(message, EXIT.rejected);
}

/** Reports whether a UDP port belongs to another account. Root counts as one here. */
function isForeign(address: Address): boolean {
  const owner = findSocketOwner("udp", address, { host: LOOPBACK_HOST, port: 0 });
  if (typeof owner === "number") return owner !== process.geteuid?.();
  return (
    owner !== "none" && ["other", "unidentified"].includes(toLocalUser(owner, { hasKey: false }))
  );
}
