/** Builds the commands that messages suggest, so that the user can paste them unchanged. */

import type { NodeId } from "../base/types.ts";
import { advice } from "./format.ts";

/** What the process that prints a message knows about its access to the cluster. */
interface Access {
  /** True if an option, a variable or a key file has named the cluster. */
  readonly isClusterNamed: boolean;
  /** The path of the key file that is in use. */
  readonly keyFile: string;
  /** True if the user has named that file with --key-file, which other commands then need too. */
  readonly isKeySpecified: boolean;
  /** True if --key-file or its variable has named the key file. */
  readonly isKeyNamed: boolean;
  /**
   * True if the reader may be on a machine from which the cluster refuses administrative commands.
   * A cluster without a key accepts them only from its members' machines, and a client key never
   * allows them.
   */
  readonly isAdminRestricted: boolean;
}

/**
 * Returns the flag of `raft up` that selects these initial voters, such as `--size 3` or
 * `--voters 1,2,5`.
 */
export function initialVotersFlag(initialVoters: readonly NodeId[]): string {
  return initialVoters.every((id, index) => id === index + 1)
    ? `--size ${initialVoters.length}`
    : `--voters ${initialVoters.join(",")}`;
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
 */
export function formatMissingKeyAdvice(suggestions: CommandSuggestions): string {
  return advice(
    `If another node has a cluster key, copy its raft.key to this machine, or name a copy with --key-file FILE. ${formatKeyLocation(suggestions.cluster)}\n` +
      "Only if no node has a cluster key, create one (if the cluster is running, use 'key rotate' instead):",
    suggestions.command("key new"),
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
 * Builds suggested commands that use the user's own path to the executable and cluster name.
 * Instances are immutable.
 *
 * Every command names its cluster, even a default one, because a variable, `raft.env` or a key file
 * may select another cluster where the user pastes it.
 *
 * It builds no command that starts an existing node, because only that node's machine knows where
 * its data is, and whether it is a service.
 */
export class CommandSuggestions {
  /** The name with which the user runs the executable, such as "./raft". */
  readonly executable: string;
  /** The name of the cluster. */
  readonly cluster: string;
  /** True if an option, a variable or a key file has named the cluster. */
  readonly isClusterNamed: boolean;
  /** The path of the key file that is in use, or "raft.key" by default. */
  readonly keyFile: string;
  /** True if --key-file or its variable has named the key file, so that no search has found it. */
  readonly isKeyNamed: boolean;
  /**
   * The words that say where an administrative command works, with a leading space. Empty if the
   * command is certain to work on the reader's machine.
   */
  readonly adminPlace: string;
  readonly #keyFlag: string;

  constructor(executable: string, cluster: string, access: Partial<Access> = {}) {
    this.executable = executable;
    this.cluster = cluster;
    this.isClusterNamed = access.isClusterNamed === true;
    this.keyFile = access.keyFile ?? "raft.key";
    this.isKeyNamed = access.isKeyNamed === true;
    this.#keyFlag = access.isKeySpecified === true ? ` --key-file ${this.keyFile}` : "";
    this.adminPlace = access.isAdminRestricted === true ? " (on the machine of any member)" : "";
  }

  /**
   * Returns a command with the flags that select the cluster.
   *
   * @param subcommand - The command and its arguments, such as "status" or "members add 4".
   * @param extraFlags - Further flags, with a leading space.
   */
  command(subcommand: string, extraFlags = ""): string {
    return `${this.executable} ${subcommand} --cluster ${this.cluster}${this.#keyFlag}${extraFlags}`;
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
}
