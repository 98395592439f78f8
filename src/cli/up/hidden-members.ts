/**
 * Refuses to create a systemd service with an empty data directory if this machine already has a
 * stopped member of the same cluster. A node normally checks this when it starts, but systemd hides
 * the users' home directories from a service, so the check must run before the service is created.
 */

import { serviceNameOf } from "../../diagnostics/command-suggestions.ts";
import { formatNodeFlags } from "../../diagnostics/directory-errors.ts";
import { advice, lines } from "../../diagnostics/format.ts";
import { realPath } from "../../base/os/file-system.ts";
import { findRemoteHolder } from "../../node/remote-holder.ts";
import { editOptions } from "../args/edit-options.ts";
import { type CommandContext, formatCommandLine } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import type { LocalNode } from "../../client/lookup/node-scan.ts";
import { findNodesOfBothUsers } from "../host/local-nodes.ts";
import { readLocalIdentity } from "../host/node-data.ts";
import { sudoUserHost } from "../host/paths.ts";
import type { NodeSettings } from "./node-options.ts";

/**
 * Refuses to create a service in `dataDirectory` if that has no member's data, while this user or
 * the user of sudo has a stopped member of the same cluster that the service cannot see.
 *
 * @throws {CommandError} With exit code 8.
 */
export async function checkNoHiddenMember(
  { id, key: { cluster } }: NodeSettings,
  dataDirectory: string,
  context: CommandContext,
): Promise<void> {
  if ((readLocalIdentity(dataDirectory)?.bootstrapRecord ?? null) !== null) return;
  const { machine } = context;
  const candidates = findNodesOfBothUsers(machine)
    .filter((node) => node.cluster === cluster && node.state === "stopped")
    .filter(({ identity }) => identity?.member === true)
    // A service sees the standard directory of another service, but not the target of a link.
    .filter(({ directory }) => serviceNameOf(realPath(directory) ?? directory) === null)
    .toSorted((a, b) => Number(b.id === id) - Number(a.id === id));
  const holders = await Promise.all(candidates.map(({ directory }) => findRemoteHolder(directory)));
  const member = candidates.find((_, at) => holders[at] === null);
  if (member === undefined) return;
  const message = lines(
    `cannot create an empty service for node ${id} of cluster "${cluster}", because this machine has the data of node ${member.id}, which is not running`,
    `The service would not see ${member.directory}, and could bootstrap a second, empty cluster.`,
    formatRemedy(member, sudoUserHost(machine) !== null, context),
    "To create an empty service anyway, give it an absolute --data-dir.",
  );
  throw new CommandError(message, EXIT.rejected);
}

/** Returns the advice that puts the member's data to use, with the user's other options. */
function formatRemedy(member: LocalNode, isSudo: boolean, context: CommandContext): string {
  const service = serviceNameOf(member.directory);
  if (service !== null)
    return advice("Start the service of that node first:", `sudo systemctl start ${service}`);
  const argv = editOptions(context.argv, { remove: ["id", "cluster", "data-dir"] });
  const node = { ...member, dataDir: member.directory };
  return advice(
    "To run that node as the service:",
    `${isSudo ? "sudo " : ""}${formatCommandLine({ ...context, argv })} ${formatNodeFlags(node)}`,
  );
}
