/** Builds the commands that messages suggest, so that the user can paste them unchanged. */

import type { NodeId } from "../base/types.ts";
import { advice, type PeerName, shellQuote } from "./format.ts";

/** The settings with which the nodes were started, which a suggested command must repeat. */
export interface StartupSettings {
  /** Returns the data directory of a node, or null if it is the default directory or not known. */
  readonly directoryOf: (id: NodeId) => string | null;
  /**
   * True if some nodes of the cluster use a non-default data directory. Commands for a node about
   * which nothing is known then include a placeholder for its directory.
   */
  readonly usesCustomDirectories: boolean;
  /**
   * Returns the timing flags that all nodes of the cluster share, with a leading space. Called only
   * when a command needs the flags.
   */
  readonly timingFlags: () => string;
  /** The path of the key file that is in use. */
  readonly keyFile: string;
  /**
   * The flags that select the cluster in `raft up`, with a leading space. Null if they are the same
   * as in other commands.
   */
  readonly nodeClusterFlag: string | null;
  /** True if the local node was started with `--etcd`. */
  readonly hasEtcdPort: boolean;
  /** Returns the Debian package's service for a node, or null if the cluster does not use one. */
  readonly packagedServiceOf: (id: NodeId) => string | null;
  /**
   * True if the reader may be on a machine from which the cluster refuses administrative commands.
   * A cluster without a key accepts them only from its members' machines, and a client key never
   * allows them.
   */
  readonly isAdminRestricted: boolean;
}

const DEFAULT_SETTINGS: StartupSettings = {
  directoryOf: () => null,
  usesCustomDirectories: false,
  timingFlags: () => "",
  keyFile: "raft.key",
  nodeClusterFlag: null,
  hasEtcdPort: false,
  packagedServiceOf: () => null,
  isAdminRestricted: false,
};

/**
 * The words with which advice asks for a node's other options. A suggested restart has only those
 * that are known from the cluster and the data directory.
 */
export const SAME_OPTIONS = "with the options that it had";

/** The placeholder that the user must replace with the path of a data directory. */
const DIRECTORY_PLACEHOLDER = "DIR";

/**
 * A node that a command refers to. A bare ID stands for a new or local node, and an object for an
 * existing node with what is known about its data directory.
 */
type NodeReference = NodeId | (Pick<PeerName, "id" | "dataDir"> & Partial<PeerName>);

/**
 * Returns the flag of `raft up` that selects these initial voters, such as `--size 3` or
 * `--voters 1,2,5`.
 */
export function initialVotersFlag(initialVoters: readonly NodeId[]): string {
  return isOneToN(initialVoters)
    ? `--size ${initialVoters.length}`
    : `--voters ${initialVoters.join(",")}`;
}

/** Reports whether sorted node IDs are those that `--size` selects. */
export function isOneToN(ids: readonly NodeId[]): boolean {
  return ids.every((id, index) => id === index + 1);
}

/**
 * Returns the flag that selects a cluster, with a leading space. Returns an empty string for the
 * default cluster name.
 */
export function clusterFlag(cluster: string): string {
  return cluster === "raft" ? "" : ` --cluster ${cluster}`;
}

/** Returns the name of a node's systemd service. */
export function serviceName(cluster: string, id: NodeId): string {
  return `raft-${cluster}-${id}`;
}

/** Returns a sentence that says where a machine needs its copy of the cluster key. */
export function formatKeyLocation(cluster: string): string {
  return `The file belongs next to the raft executable, or in /etc/raft/${cluster} if that directory exists.`;
}

/**
 * Returns the advice for a machine without a key file. Copying comes first, because a new key would
 * keep this machine out of a cluster that already has one.
 *
 * @param createCommand - The command line of `raft key new`.
 */
export function formatMissingKeyAdvice(cluster: string, createCommand: string): string {
  return advice(
    `If another node of the cluster has a key, copy its raft.key to this machine, or name a copy with --key-file FILE. ${formatKeyLocation(cluster)}\n` +
      "Only if no node has a key, create one (if the cluster is running, use 'key rotate' instead):",
    createCommand,
  );
}

/**
 * Returns the name of the systemd service that stores its data in `directory`. Returns null if
 * `directory` is not the state directory of a service.
 */
export function serviceNameOf(directory: string): string | null {
  const [, cluster, id] = /^\/var\/lib\/raft\/([\w.-]+)\/(\d+)$/.exec(directory) ?? [];
  return cluster === undefined ? null : serviceName(cluster, Number(id));
}

/**
 * Builds suggested commands that use the user's own path to the executable, cluster name and data
 * directories. Instances are immutable.
 */
export class CommandSuggestions {
  /** The name with which the user runs the executable, such as "./raft". */
  readonly executable: string;
  /**
   * The flags that select the cluster, with a leading space, such as " --cluster g4". Empty if a
   * command without flags selects the right cluster.
   */
  readonly clusterFlag: string;
  /**
   * The number of nodes if they are started together with `raft up --local N`. Null if each node is
   * started separately.
   */
  readonly localSize: number | null;
  readonly #settings: StartupSettings;

  constructor(
    executable: string,
    clusterFlag = "",
    localSize: number | null = null,
    settings: StartupSettings = DEFAULT_SETTINGS,
  ) {
    this.executable = executable;
    this.clusterFlag = clusterFlag;
    this.localSize = localSize;
    this.#settings = settings;
  }

  /**
   * Returns a copy whose `up` commands start `count` nodes together with `raft up --local`, or each
   * node separately if `count` is null.
   */
  forLocal(count: number | null): CommandSuggestions {
    return new CommandSuggestions(this.executable, this.clusterFlag, count, this.#settings);
  }

  /** Returns a copy in which the given startup settings replace the current ones. */
  with(settings: Partial<StartupSettings>): CommandSuggestions {
    const merged = { ...this.#settings, ...settings };
    return new CommandSuggestions(this.executable, this.clusterFlag, this.localSize, merged);
  }

  /**
   * Returns a copy whose commands always name the cluster, so that they keep their meaning if a key
   * file is added or removed later.
   */
  withExplicitCluster(cluster: string): CommandSuggestions {
    if (this.clusterFlag.startsWith(" --cluster ")) return this;
    const flags = ` --cluster ${cluster}${this.clusterFlag}`;
    return new CommandSuggestions(this.executable, flags, this.localSize, this.#settings);
  }

  /** The path of the key file that is in use, or "raft.key" by default. */
  get keyFile(): string {
    return this.#settings.keyFile;
  }

  /**
   * True if the local node was started with `--etcd`. Commands for other nodes omit the option,
   * because its address and certificates can differ between nodes.
   */
  get hasEtcdPort(): boolean {
    return this.#settings.hasEtcdPort;
  }

  /**
   * Returns the command that starts a node with its data directory. The command uses `systemctl` if
   * the node is installed as a service and needs no extra flags.
   *
   * @param extraFlags - Further flags, with a leading space.
   */
  up(node: NodeReference, extraFlags = ""): string {
    const service = serviceNameOf(this.#directoryOf(node) ?? "");
    if (service !== null && this.localSize === null && extraFlags === "")
      return `sudo systemctl start ${service}`;
    const nodeFlag = this.localSize === null ? `--id ${idOf(node)}` : `--local ${this.localSize}`;
    const dataFlag = this.#dataFlag(node, this.localSize !== null);
    const { nodeClusterFlag, timingFlags } = this.#settings;
    const flags = `${nodeClusterFlag ?? this.clusterFlag}${dataFlag}${timingFlags()}${extraFlags}`;
    return `${this.executable} up ${nodeFlag}${flags}`;
  }

  /** Returns the command that starts a node that has no data yet. */
  upNew(id: NodeId): string {
    const service = this.localSize === null ? this.#settings.packagedServiceOf(id) : null;
    return service === null ? this.up(id) : `sudo systemctl enable --now ${service}`;
  }

  /**
   * Returns the command that starts an initial member before the bootstrap, when all nodes must
   * agree on the initial voters.
   *
   * @param initialVoters - The voters, or undefined if the cluster has been bootstrapped.
   */
  upWithVoters(id: NodeId, initialVoters: readonly NodeId[] | undefined): string {
    if (initialVoters?.join() === "1,2,3") return this.upNew(id);
    if (initialVoters === undefined || this.localSize !== null) return this.up(id);
    return this.up(id, ` ${initialVotersFlag(initialVoters)}`);
  }

  /** Returns the command that starts node `id` in the cluster with the given name. */
  upInCluster(id: NodeId, cluster: string): string {
    return `${this.executable} up --id ${id} --cluster ${cluster}`;
  }

  /** Returns the command that deletes the data of a stopped node. */
  wipe(node: NodeReference): string {
    return this.command(`wipe ${idOf(node)}`, this.#dataFlag(node));
  }

  /** Returns the command that creates a new cluster from the log of `node`. */
  recover(node: NodeReference): string {
    return this.command("recover", this.#dataFlag(node));
  }

  /**
   * Returns any other command, with the flags that select the cluster.
   *
   * @param subcommand - The command and its arguments, such as "status" or "members add 4".
   * @param extraFlags - Further flags, with a leading space.
   */
  command(subcommand: string, extraFlags = ""): string {
    return `${this.executable} ${subcommand}${this.clusterFlag}${extraFlags}`;
  }

  /**
   * Returns a sentence and an administrative command. If the cluster may refuse the command on the
   * reader's machine, the sentence also says where to run it.
   *
   * @param sentence - A sentence that ends in a colon and names no machine.
   * @param subcommand - The command and its arguments, such as "transfer-leader".
   */
  adminAdvice(sentence: string, subcommand: string): string {
    return advice(sentence.replace(/:$/, `${this.adminPlace}:`), this.command(subcommand));
  }

  /**
   * The words that say where an administrative command works, with a leading space. Empty if the
   * command is certain to work on the reader's machine.
   */
  get adminPlace(): string {
    return this.#settings.isAdminRestricted ? " (on the machine of any member)" : "";
  }

  #directoryOf(node: NodeReference): string | null {
    return (
      this.#settings.directoryOf(idOf(node)) ?? (typeof node === "number" ? null : node.dataDir)
    );
  }

  /**
   * Returns the `--data-dir` flag for a node, or an empty string if the node uses the default
   * directory. Without the flag, a command would refer to a different, empty node.
   *
   * @param useParentDirectory - True for `raft up --local`, which takes the directory that contains
   *   the data directories of all nodes.
   */
  #dataFlag(node: NodeReference, useParentDirectory = false): string {
    const { usesCustomDirectories } = this.#settings;
    const peer: Partial<PeerName> = typeof node === "number" ? {} : node;
    const { userHost = "" } = peer;
    const directory = this.#directoryOf(node);
    if (directory !== null)
      return ` --data-dir ${shellQuote(useParentDirectory ? directory.replace(/.\d+$/, "") : directory)}`;
    return usesCustomDirectories && userHost === null ? ` --data-dir ${DIRECTORY_PLACEHOLDER}` : "";
  }
}

/** Returns the ID of a node that is given by its ID or by its description. */
export function idOf(node: NodeReference): NodeId {
  return typeof node === "number" ? node : node.id;
}
