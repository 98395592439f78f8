/** Defines the environment variables that select a cluster and say how to reach it. */

import type { ClusterId } from "../../base/types.ts";
import { parseSwitch } from "../../base/parse.ts";
import { LookupError } from "./lookup-error.ts";
import type { HostEnvironment } from "./paths.ts";

type Environment = HostEnvironment["environment"];

/** The environment variable with the name of the cluster. */
export const CLUSTER_VARIABLE = "RAFT_CLUSTER";
/** The environment variable with the path of the key file. */
export const KEY_FILE_VARIABLE = "RAFT_KEY_FILE";
/** The environment variable with a comma-separated list of nodes to contact. */
export const PEERS_VARIABLE = "RAFT_PEERS";

/** The environment variable with which a process ignores `raft.env`, if it is "off". */
export const ENV_FILE_VARIABLE = "RAFT_ENV_FILE";

/** The value that unsets an option, and so overrides its variable. */
export const OFF = "off";

/**
 * The options that have an environment variable. These are all options of `raft up`, and
 * `--timeout`. The list is here because the library does not load the commands.
 */
export const OPTIONS_WITH_VARIABLES: readonly string[] = [
  ...["id", "local", "size", "voters", "join-only"],
  ...["cluster", "peers", "data-dir", "key-file", "insecure", "listen"],
  ...["port", "http", "http-token-file", "http-tls", "http-kv"],
  ...["etcd", "etcd-advertise", "etcd-insecure"],
  ...["tls-cert", "tls-key", "tls-ca", "ui", "ui-port", "proxy-origin", "detach"],
  ...["print-systemd-unit", "verbose", "mtu", "heartbeat-interval", "election-timeout"],
  ...["log-level", "log-format", "timeout"],
];

/** Returns the environment variable of an option: RAFT_KEY_FILE for `key-file`. */
export function variableOf(name: string): string {
  return `RAFT_${name.toUpperCase().replaceAll("-", "_")}`;
}

/** Reports whether the value of a variable is the path of a file or directory. */
export function isPathVariable(name: string): boolean {
  return /_(FILE|DIR)$|^RAFT_TLS_/.test(name);
}

/**
 * Reports whether `text` unsets the option whose variable is `name`. Letter case matters only for a
 * path, because "OFF" can be the name of a directory with data. A cluster may be called "off".
 */
export function isOffValue(name: string, text: string): boolean {
  return name !== CLUSTER_VARIABLE && (isPathVariable(name) ? text : text.toLowerCase()) === OFF;
}

/** The environment variable with which `startNode` makes `raft up` read its options from a pipe. */
export const PROGRAM_VARIABLE = "RAFT_NODE_OF_PROGRAM";

/** The environment variable that changes the multicast discovery port. It is meant for tests. */
export const MULTICAST_PORT_VARIABLE = "RAFT_MULTICAST_PORT";

/**
 * The environment variable that restricts nodes and clients to loopback if it is on. For tests.
 */
export const LOOPBACK_VARIABLE = "RAFT_LOOPBACK";

/**
 * Matches the value of NAME_PORT, which Kubernetes sets in every pod for a service called NAME, and
 * Docker for a linked container. The services "raft", "raft-ui" and "raft-multicast" thus set
 * variables of ours. None of the other generated variables has a name that raft reads.
 */
const SERVICE_LINK = /^(tcp|udp|sctp):\/\//;

/** Returns the value of a variable, or "" if it is unset or was generated for a service link. */
export function readVariable(environment: Environment, name: string): string {
  const text = environment[name] ?? "";
  return name.endsWith("_PORT") && SERVICE_LINK.test(text) ? "" : text;
}

/** Reports whether RAFT_LOOPBACK restricts all traffic to this machine. */
export function isLoopbackOnly(environment: Environment): boolean {
  const parsed = parseSwitch(readVariable(environment, LOOPBACK_VARIABLE).trim());
  return parsed.ok && parsed.value;
}

/** Names a variable for an error message, together with the file that has set it, if any. */
export function formatVariable(name: string, envFile: HostEnvironment["envFile"]): string {
  return envFile?.names.includes(name) === true
    ? `the variable ${name} in ${envFile.path}`
    : `the environment variable ${name}`;
}

/**
 * Returns the ID that the cluster called `name` must have, or undefined if any is acceptable.
 *
 * @throws {LookupError} If RAFT_CLUSTER_ID is malformed.
 */
export function inheritedClusterId(name: string, environment: Environment): ClusterId | undefined {
  const inherited = parseClusterId(environment);
  return inherited?.name === name ? inherited.clusterId : undefined;
}

/**
 * Returns the cluster of an enclosing `raft lock`, or null if there is none.
 *
 * @throws {LookupError} If RAFT_CLUSTER_ID is malformed.
 */
export function parseClusterId({
  RAFT_CLUSTER_ID: text = "",
}: Environment): { readonly name: string; readonly clusterId: ClusterId } | null {
  if (text === "") return null;
  const [, name, clusterId] = /^(.+):([0-9a-f]{32})$/.exec(text) ?? [];
  if (name !== undefined && clusterId !== undefined) return { name, clusterId };
  throw new LookupError(
    `invalid value "${text}" in RAFT_CLUSTER_ID: expected a cluster name, a colon and 32 hex digits`,
  );
}
