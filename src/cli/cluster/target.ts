/**
 * Determines the cluster that a command addresses and the key that it uses, from the options, the
 * environment and the files on this machine.
 */

import { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { shellQuote } from "../../diagnostics/format.ts";
import {
  chooseCluster,
  DEFAULT_DEMO_CLUSTER,
  onlyInstalledCluster,
} from "../../client/lookup/cluster-choice.ts";
import { findKey } from "../../client/lookup/key-file.ts";
import { candidateClusters } from "../../client/lookup/own-nodes.ts";
import type { HostEnvironment } from "../../client/lookup/paths.ts";
import type { ClusterKey } from "../../network/transport/key.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { pickFlags } from "../args/options.ts";
import { parseClusterName } from "../args/values.ts";
import type { CommandContext } from "../command.ts";
import { CommandError } from "../exit-codes.ts";
import { readOwnNodes } from "../host/local-nodes.ts";
import { withLookupErrors } from "../host/lookup-failure.ts";

/** The options with which every command selects a cluster and its key. */
export const TARGET_FLAGS = pickFlags("cluster", "key-file", "verbose");

/** The names of the options that {@link readTarget} reads. */
export type TargetOption = "cluster" | "key-file";

/** The cluster that a command addresses, and the key with which it connects. */
export interface ClusterTarget {
  readonly cluster: string;
  readonly key: ClusterKey;
  /** The path of the key file, or null if the cluster is unauthenticated. */
  readonly keyPath: string | null;
  /** Reads the key file again, so that a running client can follow a key rotation. */
  readonly reloadKey: () => ClusterKey | null;
  /** The builder for suggested commands, which adds the options that select this cluster. */
  readonly suggestions: CommandSuggestions;
}

/**
 * Determines the cluster and key from --cluster and --key-file. If neither the options nor a key
 * file name a cluster, chooses the cluster of the user's nodes on this machine.
 *
 * @param candidates - The clusters to choose from instead of those of the local nodes.
 * @param isKeyOptional - True to continue without a key if this user may not read the service's
 *   key. Commands that cover all clusters set it.
 * @throws {CommandError} If an option is invalid, the cluster is ambiguous, or the key file is
 *   unusable.
 */
export function readTarget(
  args: ArgumentReader<TargetOption>,
  context: CommandContext,
  candidates?: readonly string[],
  isKeyOptional = false,
): ClusterTarget {
  const specifiedCluster = args.read("cluster", parseClusterName, null);
  args.throwIfInvalid();
  const { machine, executable } = context;
  const search = {
    specifiedCluster,
    specifiedPath: args.text("key-file"),
    listCandidates: () => candidates ?? listOwnClusters(machine),
    isKeyOptional,
  };
  const { cluster, key, found, reloadKey } = withLookupErrors(() =>
    chooseCluster(search, machine, context.parentKey),
  );
  const isOnOneMachine = cluster === DEFAULT_DEMO_CLUSTER || args.loopbackOnly();
  const suggestions = new CommandSuggestions(executable, cluster, {
    keyFile: found === null ? "raft.key" : shellQuote(found.path),
    isClusterNamed: specifiedCluster !== null || found !== null,
    isKeySpecified: args.isSpecified("key-file"),
    isKeyNamed: search.specifiedPath !== null,
    isAdminRestricted: !isOnOneMachine && (key.auth === "none" || key.node === null),
  });
  return { cluster, key, keyPath: found?.path ?? null, reloadKey, suggestions };
}

/**
 * Returns the suggestions for an error that precedes {@link readTarget}, such as a missing
 * argument. If the cluster cannot be determined, their commands have the placeholder NAME.
 */
export function earlySuggestions(
  args: ArgumentReader<TargetOption>,
  context: CommandContext,
  candidates?: readonly string[],
): CommandSuggestions {
  try {
    return readTarget(args.withoutProblems(), context, candidates, true).suggestions;
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    return new CommandSuggestions(context.executable, "NAME");
  }
}

/**
 * Returns the cluster that --cluster or the key file names, or null if neither does. Used by
 * commands that work on data directories and need no running cluster.
 */
export function readSpecifiedCluster(
  args: ArgumentReader<TargetOption>,
  context: CommandContext,
): string | null {
  const specifiedCluster = args.read("cluster", parseClusterName, null);
  args.throwIfInvalid();
  return specifiedCluster ?? findKey(args.text("key-file"), context.machine)?.key.cluster ?? null;
}

/** Returns the clusters that the user may mean, according to the nodes on this machine. */
export function listOwnClusters(machine: HostEnvironment): readonly string[] {
  return candidateClusters(readOwnNodes(machine), onlyInstalledCluster(machine));
}
