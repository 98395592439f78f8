/**
 * Keeps a demo, which `raft up --local` creates, apart from the cluster that a key file or a
 * variable names. The user does not see that name in the command, and it may be a real cluster's.
 */

import { orNull } from "../../base/os/disk.ts";
import { DEFAULT_DEMO_CLUSTER, findClusterKey } from "../../client/lookup/cluster-choice.ts";
import { findKey } from "../../client/lookup/key-file.ts";
import type { HostEnvironment } from "../../client/lookup/paths.ts";
import {
  CLUSTER_VARIABLE,
  formatVariable,
  isOffValue,
  KEY_FILE_VARIABLE,
  readVariable,
} from "../../client/lookup/variables.ts";
import { advice, lines } from "../../diagnostics/format.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { type CommandContext, formatRetryCommand } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import { readOwnNodes } from "../host/local-nodes.ts";
import { readLocalIdentity } from "../host/node-data.ts";
import type { Logger } from "../output/logger.ts";
import { inheritedLock } from "./inherited-cluster.ts";
import { type TargetOption, type ClusterTarget, listOwnClusters } from "./target.ts";

/**
 * Refuses to start a demo under a name from a key file or a variable, because the demo would
 * acknowledge the writes that are meant for the real cluster.
 *
 * @param dataDirs - The directories that the demo's nodes would use.
 * @throws {CommandError} With exit code 8.
 */
export function checkDemoHasOwnName(
  dataDirs: readonly string[],
  args: ArgumentReader<TargetOption>,
  context: CommandContext,
): void {
  const implied = findImpliedName(args, context.machine);
  if (implied === null || implied.cluster === DEFAULT_DEMO_CLUSTER) return;
  const stored = dataDirs.flatMap((directory) => readLocalIdentity(directory)?.cluster ?? [])[0];
  const remedy =
    stored === undefined
      ? "To start a demo with a name of its own:"
      : `This demo already has data under the name "${stored}". To start it again:`;
  const message = lines(
    `--local does not take the cluster name "${implied.cluster}" from ${implied.source}, because a real cluster may have that name`,
    advice(remedy, formatRetryCommand(context, stored ?? DEFAULT_DEMO_CLUSTER)),
  );
  throw new CommandError(message, EXIT.rejected);
}

/**
 * Refuses a command that changes something if a demo is running, and a key file or a variable would
 * direct the command to another cluster.
 *
 * @throws {CommandError} With exit code 8, or with that of a failed `raft lock`.
 */
export function checkNotMeantForDemo(
  args: ArgumentReader<TargetOption>,
  context: CommandContext,
): void {
  const { machine, argv } = context;
  const implied = findImpliedName(args, machine);
  if (implied === null) return;
  const demos = readOwnNodes(machine)
    .filter(({ identity, state }) => identity?.isLocal && state === "running here")
    .map(({ cluster }) => cluster);
  const [demo] = demos;
  if (demo === undefined || demos.includes(implied.cluster)) return;
  // `raft lock` has chosen the cluster for the commands that it runs.
  if (inheritedLock(implied.cluster, machine.environment) !== null) return;
  const message = lines(
    `this command needs --cluster, because the demo "${demo}" is running on this machine, but ${implied.source} names cluster "${implied.cluster}"`,
    advice(
      `If you mean that cluster, add --cluster ${implied.cluster}. For the demo:`,
      formatRetryCommand(context, demo),
    ),
  );
  throw new CommandError(message, argv[0] === "lock" ? EXIT.lockFailed : EXIT.rejected);
}

/**
 * Returns a logger that adds to the ready message of a demo which options a program needs to reach
 * it. Without them, the program may change a real cluster.
 */
export function withProgramOptions(
  log: Logger,
  demo: Pick<ClusterTarget, "cluster" | "keyPath">,
  machine: HostEnvironment,
): Logger {
  return (record) => {
    const options = record.event === "node.ready" ? findProgramOptions(demo, machine) : null;
    if (options === null) return log(record);
    const needs = advice(
      "A program does not find this demo by itself, and may use another cluster. It needs:",
      `RaftClient.connect({ ${options} })`,
    );
    log({ ...record, message: `${record.message}\n${needs}` });
  };
}

/** Returns the source text of the options of `connect` for a demo, or null if it needs none. */
function findProgramOptions(
  { cluster, keyPath }: Pick<ClusterTarget, "cluster" | "keyPath">,
  machine: HostEnvironment,
): string | null {
  const read = (variable: string): string | null => {
    const text = readVariable(machine.environment, variable);
    return text === "" || isOffValue(variable, text) ? null : text;
  };
  const search = {
    specifiedCluster: read(CLUSTER_VARIABLE),
    specifiedPath: read(KEY_FILE_VARIABLE),
    listCandidates: () => listOwnClusters(machine),
  };
  const chosen = orNull(() => findClusterKey(search, machine));
  const named = orNull(() => findClusterKey({ ...search, specifiedCluster: cluster }, machine));
  const name = `cluster: "${cluster}"`;
  if (named === null || (named.found?.path ?? null) !== keyPath)
    return keyPath === null
      ? `key: unauthenticatedKey("${cluster}")`
      : `${name}, keyFile: ${JSON.stringify(keyPath)}`;
  return chosen?.cluster === cluster ? null : name;
}

/** Returns the name that applies without `--cluster`, and its origin. Null if there is none. */
function findImpliedName(
  args: ArgumentReader<TargetOption>,
  machine: HostEnvironment,
): { readonly cluster: string; readonly source: string } | null {
  if (args.isOnCommandLine("cluster")) return null;
  const cluster = args.text("cluster");
  if (cluster !== null)
    return { cluster, source: formatVariable(CLUSTER_VARIABLE, machine.envFile) };
  // The command itself reports an unusable key file, or is about to create it.
  const found = orNull(() => findKey(args.text("key-file"), machine));
  return found && { cluster: found.key.cluster, source: `the key file ${found.path}` };
}
