/** Checks a `ClusterFixture` for violations of Raft's safety properties (Figure 3). */

import { majorityOf, votersOf } from "../../../src/raft/membership.ts";
import type { LogIndex, NodeId, Term } from "../../../src/base/types.ts";
import type { LogRecord, NodeFixture } from "./node-fixture.ts";

/** Observes the nodes of a test cluster. Each method throws if it finds a safety violation. */
export class SafetyChecker {
  readonly #leaderByTerm = new Map<Term, NodeId>();
  /** The record at each index that any node has committed. */
  readonly committed = new Map<LogIndex, LogRecord>();
  readonly #checkedIndexByBootId = new Map<string, LogIndex>();
  readonly #lastStateByBootId = new Map<string, { commitIndex: LogIndex; term: Term }>();

  /**
   * Checks that a new leader is the only leader of its term (Election Safety) and has every
   * committed entry (Leader Completeness).
   */
  checkElection(node: NodeFixture, term: Term): void {
    const other = this.#leaderByTerm.get(term);
    if (other !== undefined && other !== node.id) {
      throw new Error(`nodes ${other} and ${node.id} both lead in term ${term}`);
    }
    this.#leaderByTerm.set(term, node.id);
    for (const [index, record] of this.committed) {
      const local = recordAt(node.log, index);
      if (index > node.base.lastIndex && !isSameRecord(local, record))
        throw new Error(`leader ${node.id} of term ${term} lacks committed entry ${index}`);
    }
  }

  /**
   * Checks that a node commits the same entries as all other nodes (State Machine Safety), and that
   * a newly committed entry is synced to disk on a quorum.
   */
  checkCommits(node: NodeFixture, nodes: ReadonlyMap<NodeId, NodeFixture>): void {
    const { bootId } = node.identity;
    const from = Math.max(this.#checkedIndexByBootId.get(bootId) ?? 0, node.base.lastIndex) + 1;
    for (let index = from; index <= node.commitIndex; index++) {
      const local = recordAt(node.log, index);
      if (local === undefined)
        throw new Error(`node ${node.id} committed ${index} but its log lacks that entry`);
      const known = this.committed.get(index);
      if (known === undefined) {
        this.#checkDurableOnQuorum(node, local, index, nodes);
        this.committed.set(index, local);
      } else if (!isSameRecord(known, local)) {
        throw new Error(
          `entry ${index} is "${known.payload}" and "${local.payload}" on node ${node.id}`,
        );
      }
    }
    this.#checkedIndexByBootId.set(bootId, node.commitIndex);
  }

  /**
   * Checks that a process never lowers its term or commit index, and that its core agrees with the
   * node's log and disk.
   */
  checkNode(node: NodeFixture): void {
    const before = this.#lastStateByBootId.get(node.identity.bootId);
    const { commitIndex, term } = node.core;
    if (before !== undefined && (commitIndex < before.commitIndex || term < before.term)) {
      throw new Error(`node ${node.id} fell back to term ${term}, commit index ${commitIndex}`);
    }
    this.#lastStateByBootId.set(node.identity.bootId, { commitIndex, term });
    const lastIndex = node.log.at(-1)?.lastIndex ?? node.base.lastIndex;
    if (lastIndex !== node.core.lastIndex) {
      throw new Error(
        `node ${node.id} holds ${lastIndex} entries, its core says ${node.core.lastIndex}`,
      );
    }
    const configurationRecord = node.log.findLast((record) => record.members !== undefined);
    const configurationIndex = configurationRecord?.firstIndex ?? node.base.configuration.index;
    if (node.core.configuration.index !== configurationIndex)
      throw new Error(
        `node ${node.id} does not use the configuration at index ${configurationIndex} of its log`,
      );
    const durableIndex = node.durableLog.at(-1)?.lastIndex ?? node.durableBase.lastIndex;
    const { durableIndex: claimed } = node.core;
    if (
      claimed > durableIndex ||
      (claimed > node.base.lastIndex &&
        !isSameRecord(recordAt(node.log, claimed), recordAt(node.durableLog, claimed)))
    ) {
      throw new Error(`node ${node.id} claims ${claimed} durable, its disk holds ${durableIndex}`);
    }
  }

  /**
   * Checks that any two logs with an entry of the same index and term are identical up to that
   * entry (Log Matching).
   */
  checkLogMatching(nodes: Iterable<NodeFixture>): void {
    const all = [...nodes];
    const baseIndex = Math.max(...all.map((node) => node.base.lastIndex));
    const logs = all.map(({ log }) => log.filter((record) => record.firstIndex > baseIndex));
    for (const [position, a] of logs.entries()) {
      for (const b of logs.slice(position + 1)) checkLogPair(a, b);
    }
  }

  #checkDurableOnQuorum(
    node: NodeFixture,
    record: LogRecord,
    index: LogIndex,
    nodes: ReadonlyMap<NodeId, NodeFixture>,
  ): void {
    const voters = votersOf(node.core.configuration);
    const persistedOn = voters.filter((voter) => {
      const voterNode = nodes.get(voter.id);
      if (voterNode === undefined) return false;
      const { durableLog, durableBase } = voterNode;
      return index <= durableBase.lastIndex || isSameRecord(recordAt(durableLog, index), record);
    });
    if (persistedOn.length < majorityOf(voters.length)) {
      throw new Error(
        `entry ${index} was committed, but is durable on ${persistedOn.length} of ${voters.length} voters only`,
      );
    }
  }
}

/** Returns the record that contains the entry at `index`, if there is one. */
export function recordAt(log: readonly LogRecord[], index: LogIndex): LogRecord | undefined {
  return log.find((record) => record.firstIndex <= index && index <= record.lastIndex);
}

function isSameRecord(a: LogRecord | undefined, b: LogRecord | undefined): boolean {
  return (
    a !== undefined &&
    b !== undefined &&
    a.payload === b.payload &&
    a.term === b.term &&
    a.lastIndex === b.lastIndex
  );
}

function checkLogPair(a: readonly LogRecord[], b: readonly LogRecord[]): void {
  let hasCommonEntry = false;
  for (let position = Math.min(a.length, b.length) - 1; position >= 0; position--) {
    const recordA = a[position];
    const recordB = b[position];
    if (recordA === undefined || recordB === undefined) continue;
    if (recordA.firstIndex === recordB.firstIndex && recordA.term === recordB.term)
      hasCommonEntry = true;
    if (hasCommonEntry && !isSameRecord(recordA, recordB))
      throw new Error(`logs differ at ${recordA.firstIndex} before an entry that they share`);
  }
}
