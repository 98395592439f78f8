/** Commands as the user would type them, in every message. */

import type { NodeId } from "../base/types.ts";
import { type PeerName, shellQuote } from "./format.ts";

/** What was typed when nodes were started, and is typed again. */
export interface Typed {
  /** The data of this command's own nodes, when it is not in the usual place. */
  readonly directoryOf: (id: NodeId) => string | null;
  /** Others of the cluster have their data elsewhere: so may one of which nothing is known. */
  readonly areElsewhere: boolean;
  /** Flags that all nodes of the cluster have alike; called when they are needed. */
  readonly timingFlags: () => string;
  /** The key file that was found. */
  readonly keyFile: string;
}

const NOTHING: Typed = {
  directoryOf: () => null,
  areElsewhere: false,
  timingFlags: () => "",
  keyFile: "raft.key",
};
/** What a person fills in. */
const UNKNOWN_DIRECTORY = "DIR";

/** A node whose place is known, or by its id alone one that runs nowhere yet, or here. */
type Node = NodeId | (Pick<PeerName, "id" | "dataDir"> & Partial<PeerName>);

/** How these founders were typed: `--size 3` or `--voters 1,2,5`. */
export function foundersFlag(founders: readonly NodeId[]): string {
  const isSize = founders.every((id, at) => id === at + 1);
  return isSize ? `--size ${founders.length}` : `--voters ${founders.join(",")}`;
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

export class Hints {
  /** "./raft" */
  readonly executable: string;
  /** " --cluster g4" where a bare command would mean another one, else "". */
  readonly clusterFlag: string;
  /** Nodes of `--local N`: they are started together, not one by one. */
  readonly local: number | null;
  readonly #typed: Typed;

  constructor(
    executable: string,
    clusterFlag = "",
    local: number | null = null,
    typed: Typed = NOTHING,
  ) {
    this.executable = executable;
    this.clusterFlag = clusterFlag;
    this.local = local;
    this.#typed = typed;
  }

  /** The same for the nodes of `--local count`. */
  forLocal(count: number): Hints {
    return new Hints(this.executable, this.clusterFlag, count, this.#typed);
  }

  /** The same where that was typed. */
  with(typed: Partial<Typed>): Hints {
    const all = { ...this.#typed, ...typed };
    return new Hints(this.executable, this.clusterFlag, this.local, all);
  }

  /** Returns hints whose commands always name the cluster, so that they keep their meaning if a
   *  key file is added or removed later. */
  namingCluster(cluster: string): Hints {
    if (this.clusterFlag.startsWith(" --cluster ")) return this;
    const flags = ` --cluster ${cluster}${this.clusterFlag}`;
    return new Hints(this.executable, flags, this.local, this.#typed);
  }

  get keyFile(): string {
    return this.#typed.keyFile;
  }

  /** How a node is started: a new one by its id, one that was there where its data is. `more`:
   *  further flags, as they are typed. */
  up(node: Node, more = ""): string {
    const service = serviceNameOf(this.#directoryOf(node) ?? "");
    if (service !== null && this.local === null && more === "")
      return `sudo systemctl start ${service}`;
    const which = this.local === null ? `--id ${idOf(node)}` : `--local ${this.local}`;
    const place = this.#dataFlag(node, this.local !== null);
    return this.command(`up ${which}`, `${place}${this.#typed.timingFlags()}${more}`);
  }

  /** The same node under a cluster name of its own. */
  upInCluster(id: NodeId, cluster: string): string {
    return `${this.executable} up --id ${id} --cluster ${cluster}`;
  }

  /** How a stopped node is made new. */
  wipe(node: Node): string {
    return this.command(`wipe ${idOf(node)}`, this.#dataFlag(node));
  }

  /** How a new cluster begins with what that node holds. */
  recover(node: Node): string {
    return this.command("recover", this.#dataFlag(node));
  }

  /** Any other command: "status", "members add 4". `more`: what follows. */
  command(rest: string, more = ""): string {
    return `${this.executable} ${rest}${this.clusterFlag}${more}`;
  }

  #directoryOf(node: Node): string | null {
    return this.#typed.directoryOf(idOf(node)) ?? (typeof node === "number" ? null : node.dataDir);
  }

  /** Where data is not in the usual place a command without this would mean another node, an empty
   *  one. `ofAll`: the nodes of `--local` have theirs side by side. */
  #dataFlag(node: Node, ofAll = false): string {
    const { areElsewhere } = this.#typed;
    const known: Partial<PeerName> = typeof node === "number" ? {} : node;
    const { userHost = "" } = known;
    const directory = this.#directoryOf(node);
    if (directory !== null)
      return ` --data-dir ${shellQuote(ofAll ? directory.replace(/.\d+$/, "") : directory)}`;
    return areElsewhere && userHost === null ? ` --data-dir ${UNKNOWN_DIRECTORY}` : "";
  }
}

/** Returns the ID of a node that is given by its ID or by its description. */
export function idOf(node: Node): NodeId {
  return typeof node === "number" ? node : node.id;
}
