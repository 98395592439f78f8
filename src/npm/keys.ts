/** Provides the library's public functions for creating, reading and writing cluster keys. */

import { checkArgument, RULES } from "../client/validation.ts";
import { systemEntropy } from "../base/os/entropy.ts";
import * as keyFiles from "../network/transport/key-file.ts";
import * as keys from "../network/transport/key.ts";

/**
 * Generates a random cluster key, which gives full access to the cluster called `cluster`.
 *
 * @param cluster - The cluster's name, with 1 to 32 letters, digits, ".", "_" or "-".
 * @throws {RaftError} `INVALID_ARGUMENT` if the name is invalid.
 *
 * @example
 * const key = generateKey("orders");
 */
export function generateKey(cluster: string): keys.ClusterKey {
  checkArgument("cluster", cluster, RULES.clusterName);
  return keys.generateKey(cluster, systemEntropy);
}

/**
 * Returns the key of a cluster that has no authentication. The key is derived from the name, so
 * anyone on the network can append entries or forge packets. Only the machines of members get the
 * data of such a cluster.
 *
 * @throws {RaftError} `INVALID_ARGUMENT` if the name is invalid.
 *
 * @example
 * const client = await RaftClient.connect({ key: unauthenticatedKey("raft") });
 */
export function unauthenticatedKey(cluster: string): keys.ClusterKey {
  checkArgument("cluster", cluster, RULES.clusterName);
  return keys.unauthenticatedKey(cluster);
}

/**
 * Parses the contents of a key file.
 *
 * @returns The cluster key or client key, or the reason why `text` is not a valid key file.
 * @throws {RaftError} `INVALID_ARGUMENT` if `text` is not a string.
 *
 * @example
 * const parsed = parseKeyFile(await readFile("raft.key", "utf8"));
 * if (!parsed.ok) throw new Error(parsed.reason);
 * const client = await RaftClient.connect({ key: parsed.key });
 */
export function parseKeyFile(text: string): ReturnType<typeof keyFiles.parseKeyFile> {
  checkArgument("text", text, RULES.string);
  return keyFiles.parseKeyFile(text);
}

/**
 * Returns the contents of a key file for `key`. The text is secret.
 *
 * @throws {RaftError} `INVALID_ARGUMENT` if `key` is neither a cluster key nor a client key.
 *
 * @example
 * await writeFile("raft.key", formatKeyFile(generateKey("orders")), { mode: 0o600 });
 */
export function formatKeyFile(key: keys.ClusterKey): string {
  checkArgument("key", key, RULES.key);
  return keyFiles.formatKeyFile(key);
}
