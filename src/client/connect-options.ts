/** Completes the options of `RaftClient.connect` from environment variables and local files. */

import { isClusterName } from "../base/limits.ts";
import { formatList } from "../base/lists.ts";
import { type Parsed, parseFailure, parseInteger } from "../base/parse.ts";
import { parsePeers } from "../base/peer-spec.ts";
import { quoted, shellQuote } from "../base/text.ts";
import { advice } from "../diagnostics/format.ts";
import { closedHomeAdvice } from "./lookup/closed-home.ts";
import { chooseCluster, onlyInstalledCluster } from "./lookup/cluster-choice.ts";
import { ENV_FILE_NAME, withEnvFile } from "./lookup/env-file.ts";
import { KEY_FILE_NAME, programDirectory } from "./lookup/key-file.ts";
import { LookupError, type LookupProblem } from "./lookup/lookup-error.ts";
import { inferLockState } from "./lookup/node-directories.ts";
import {
  savedPeerAddresses,
  candidateClusters,
  listOwnNodes,
  ownLogIds,
  ownNodeIds,
} from "./lookup/own-nodes.ts";
import { configurationDirectory, currentHost, type HostEnvironment } from "./lookup/paths.ts";
import {
  CLUSTER_VARIABLE,
  formatVariable,
  inheritedClusterId,
  KEY_FILE_VARIABLE,
  isLoopbackOnly,
  isOffValue,
  MULTICAST_PORT_VARIABLE,
  PEERS_VARIABLE,
  readVariable,
} from "./lookup/variables.ts";
import { DiskFailure } from "../base/os/disk.ts";
import { userAtHost } from "../base/os/host.ts";
import { RaftError } from "./errors.ts";
import { type ClientOptions, CONNECT_OPTION_RULES, type ConnectOptions } from "./options.ts";
import { checkOptions, RULES } from "./validation.ts";

/**
 * Validates the options and, unless they include a key, looks up those that are missing.
 *
 * @param describeHost - Describes the machine for the search for a file. Tests replace it.
 * @throws {RaftError} `INVALID_ARGUMENT` or `LOOKUP_FAILED`.
 */
export function resolveConnectOptions(
  options: ConnectOptions,
  describeHost = describeProgramHost,
): ClientOptions {
  checkOptions(options, CONNECT_OPTION_RULES);
  const { key, cluster, keyFile } = options;
  if (key !== undefined) {
    if (keyFile !== undefined)
      throw conflict("options.keyFile cannot be combined with options.key");
    if (cluster !== undefined && cluster !== key.cluster)
      throw conflict(
        `options.cluster is "${cluster}", but options.key belongs to "${key.cluster}"`,
      );
    return { ...options, key };
  }
  try {
    const machine = withEnvFile(describeHost(ENV_FILE_NAME));
    const { executableDirectory } = describeHost(KEY_FILE_NAME);
    return lookUp(options, { ...machine, executableDirectory });
  } catch (error) {
    if (error instanceof LookupError)
      throw new RaftError("LOOKUP_FAILED", error.message, { advice: adviceFor(error.problem) });
    if (!(error instanceof DiskFailure)) throw error;
    const machine = describeHost(ENV_FILE_NAME);
    // Naming a key file would not help, because this directory is also searched for raft.env.
    if (error.path === configurationDirectory(machine))
      throw new RaftError("LOOKUP_FAILED", `cannot access ${error.message}`, {
        advice: closedHomeAdvice(error, machine),
        cause: error,
      });
    throw new RaftError("LOOKUP_FAILED", `cannot look up the cluster key: ${error.message}`, {
      advice: "Set the option keyFile or RAFT_KEY_FILE to a key file that this user can read.",
      cause: error,
    });
  }
}

function describeProgramHost(fileName: string): HostEnvironment {
  const machine = currentHost(null);
  return { ...machine, executableDirectory: programDirectory(process.argv[1], fileName, machine) };
}

function lookUp(options: ConnectOptions, machine: HostEnvironment): ClientOptions {
  const { environment } = machine;
  const read = <T>(variable: string, parse: (text: string) => Parsed<T>): T | undefined => {
    const text = readVariable(environment, variable);
    if (text === "" || isOffValue(variable, text)) return undefined;
    const parsed = parse(text);
    if (parsed.ok) return parsed.value;
    const source = formatVariable(variable, machine.envFile);
    throw new LookupError(`invalid value ${quoted(text)} for ${source}: ${parsed.rule}`);
  };
  const nodes = listOwnNodes(machine, inferLockState);
  const search = {
    specifiedCluster: options.cluster ?? read(CLUSTER_VARIABLE, parseCluster) ?? null,
    specifiedPath:
      options.keyFile ?? read(KEY_FILE_VARIABLE, (value) => ({ ok: true, value })) ?? null,
    listCandidates: () => candidateClusters(nodes, onlyInstalledCluster(machine)),
  };
  const { cluster, key, reloadKey } = chooseCluster(search, machine);
  return {
    ...options,
    key,
    reloadKey: options.reloadKey ?? reloadKey,
    clusterId: options.clusterId ?? inheritedClusterId(cluster, environment),
    ownLogIds: () => ownLogIds(listOwnNodes(machine, inferLockState), cluster),
    ownNodeIds: () => ownNodeIds(listOwnNodes(machine, inferLockState), cluster),
    peers: options.peers ?? read(PEERS_VARIABLE, parsePeers),
    knownAddresses: options.knownAddresses ?? savedPeerAddresses(nodes, cluster),
    loopbackOnly: options.loopbackOnly ?? isLoopbackOnly(environment),
    multicastPort:
      options.multicastPort ??
      read(MULTICAST_PORT_VARIABLE, (text) => parseInteger(text, "a port", 1, 65_535)),
    userHost: options.userHost ?? userAtHost(),
  };
}

function parseCluster(text: string): Parsed<string> {
  if (isClusterName(text)) return { ok: true, value: text };
  return parseFailure(`expected ${RULES.clusterName.expected}`);
}

function adviceFor(problem: LookupProblem | null): string | null {
  if (problem === null) return null;
  if (problem.type === "several clusters")
    return `Set the option cluster or RAFT_CLUSTER to ${formatList(problem.names.map(quoted), "or")}.`;
  if (problem.type === "untrusted env file")
    return "If you trust the file, replace it with a copy of your own. To ignore it, set RAFT_ENV_FILE=off.";
  if (problem.type === "writable env file")
    return advice(
      "Check its content, and then protect it:",
      `chmod o-w ${shellQuote(problem.path)}`,
    );
  return problem.type === "exposed key file"
    ? advice("To restrict it to its owner:", `chmod 600 ${shellQuote(problem.path)}`)
    : "If you trust the file, set the option keyFile or RAFT_KEY_FILE to its path.";
}

function conflict(reason: string): RaftError {
  return new RaftError("INVALID_ARGUMENT", `invalid argument: ${reason}`);
}
