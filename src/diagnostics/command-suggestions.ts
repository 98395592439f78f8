/** Commands as the user would type them, in every message. */

import type { NodeId } from "../base/types.ts";
import { type PeerName, shellQuote } from "./format.ts";

/** What was typed when nodes were started, and is typed again. */
export interface StartupSettings {
  /** The data of this command's own nodes, when it is not in the usual place. */
  readonly directoryOf: (id: NodeId) => string | null;
  /** Others of the cluster have their data elsewhere: so may one of which nothing is known. */
  readonly usesCustomDirectories: boolean;
  /** Flags that all nodes of the cluster have alike; called when they are needed. */
  readonly timingFlags: () => string;
  /** The key file that was found. */
  readonly keyFile: string;
}

const DEFAULT_SETTINGS: StartupSettings = {
  directoryOf: () => null,
  usesCustomDirectories: false,
  timingFlags: () => "",
  keyFile: "raft.key",
};
/** What a person fills in. */
const DIRECTORY_PLACEHOLDER = "DIR";

/** A node whose place is known, or by its id alone one that runs nowhere yet, or here. */
type NodeReference = NodeId | (Pick<PeerName, "id" | "dataDir"> & Partial<PeerName>);

/** How these founders were typed: `--size 3` or `--voters 1,2,5`. */
export function initialVotersFlag(initialVoters: readonly NodeId[]): string {
  const isOneToN = initialVoters.every((id, index) => id === index + 1);
  return isOneToN ? `--size ${initialVoters.length}` : `--voters ${initialVoters.join(",")}`;
}

/** The flag that a command needs for another cluster than the default one. */
export function clusterFlag(cluster: string): string {
  return cluster === "raft" ? "" : ` --cluster ${cluster}`;
}

/** Returns the name of a node's systemd service. */
export function serviceName(cluster: string, id: NodeId): string {
  return `raft-${cluster}-${id}`;
}

/** Returns the name of the service that keeps its data in `directory`, or null if that is not the
 *  state directory of a service. */
export function serviceNameOf(directory: string): string | null {
  const [, cluster, id] = /^\/var\/lib\/raft\/([\w.-]+)\/(\d+)$/.exec(directory) ?? [];
  return cluster === undefined ? null : serviceName(cluster, Number(id));
}

export class CommandSuggestions {
  /** "./raft" */
  readonly executable: string;
  /** " --cluster g4" where a bare command would mean another one, else "". */
  readonly clusterFlag: string;
  /** Nodes of `--local N`: they are started together, not one by one. */
  readonly localSize: number | null;
  readonly #settings: StartupSettings;

  constructor(
    executable: string,
    clusterFlag = "",
    local: number | null = null,
    settings: StartupSettings = DEFAULT_SETTINGS,
  ) {
    this.executable = executable;
    this.clusterFlag = clusterFlag;
    this.localSize = local;
    this.#settings = settings;
  }

  /** The same for the nodes of `--local count`. */
  forLocal(count: number): CommandSuggestions {
    return new CommandSuggestions(this.executable, this.clusterFlag, count, this.#settings);
  }

  /** The same where that was typed. */
  with(settings: Partial<StartupSettings>): CommandSuggestions {
    const merged = { ...this.#settings, ...settings };
    return new CommandSuggestions(this.executable, this.clusterFlag, this.localSize, merged);
  }

  /** Returns hints whose commands always name the cluster, so that they keep their meaning if a
   *  key file is added or removed later. */
  withExplicitCluster(cluster: string): CommandSuggestions {
    if (this.clusterFlag.startsWith(" --cluster ")) return this;
    const flags = ` --cluster ${cluster}${this.clusterFlag}`;
    return new CommandSuggestions(this.executable, flags, this.localSize, this.#settings);
  }

  get keyFile(): string {
    return this.#settings.keyFile;
  }

  /** How a node is started: a new one by its id, one that was there where its data is. `extraFlags`:
   *  further flags, as they are typed. */
  up(node: NodeReference, extraFlags = ""): string {
    const service = serviceNameOf(this.#directoryOf(node) ?? "");
    if (service !== null && this.localSize === null && extraFlags === "")
      return `sudo systemctl start ${service}`;
    const nodeFlag = this.localSize === null ? `--id ${idOf(node)}` : `--local ${this.localSize}`;
    const dataFlag = this.#dataFlag(node, this.localSize !== null);
    return this.command(
      `up ${nodeFlag}`,
      `${dataFlag}${this.#settings.timingFlags()}${extraFlags}`,
    );
  }

  /** The same node under a cluster name of its own. */
  upInCluster(id: NodeId, cluster: string): string {
    return `${this.executable} up --id ${id} --cluster ${cluster}`;
  }

  /** How a stopped node is made new. */
  wipe(node: NodeReference): string {
    return this.command(`wipe ${idOf(node)}`, this.#dataFlag(node));
  }

  /** How a new cluster begins with what that node holds. */
  recover(node: NodeReference): string {
    return this.command("recover", this.#dataFlag(node));
  }

  /** Any other command: "status", "members add 4". `extraFlags`: what follows. */
  command(subcommand: string, extraFlags = ""): string {
    return `${this.executable} ${subcommand}${this.clusterFlag}${extraFlags}`;
  }

  #directoryOf(node: NodeReference): string | null {
    return (
      this.#settings.directoryOf(idOf(node)) ?? (typeof node === "number" ? null : node.dataDir)
    );
  }

  /** Where data is not in the usual place a command without this would mean another node, an empty
   *  one. `useParentDirectory`: the nodes of `--local` have theirs side by side. */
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
