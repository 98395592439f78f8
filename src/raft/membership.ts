/**
 * Tracks the cluster's configurations, computes quorums, and validates membership changes (§6;
 * thesis chapter 4).
 */

import { assert } from "../base/assert.ts";
import { MAX_MEMBERS } from "../base/limits.ts";
import type { Incarnation, LogIndex, NodeId } from "../base/types.ts";
import type { Configuration, Member, MembershipChange } from "./types.ts";

/**
 * The configurations in the log that are in effect or could take effect again, oldest first.
 *
 * The latest configuration applies as soon as it is appended, even if it is not committed (thesis
 * §4.1). If a truncation removes it, the previous configuration applies again.
 */
export class ConfigurationHistory {
  #configurations: Configuration[];

  constructor(configurations: readonly Configuration[]) {
    assert(configurations.length > 0, "the Raft core was created without a configuration");
    this.#configurations = [...configurations];
  }

  /** The configuration that is in effect, which may be uncommitted. */
  get latest(): Configuration {
    const newest = this.#configurations[this.#configurations.length - 1];
    assert(newest !== undefined, "the configuration history is empty");
    return newest;
  }

  /**
   * Checks whether a node is a voter in the latest configuration, or in the previous configuration
   * if a truncation could still restore that.
   */
  mayHaveVoter(id: NodeId, incarnation: Incarnation): boolean {
    return this.#configurations
      .slice(-2)
      .some((configuration) => isVoter(configuration, id, incarnation));
  }

  /** Adds a configuration that was appended to the log, and makes it the latest. */
  append(configuration: Configuration): void {
    const before = this.latest;
    assert(
      configuration.index > before.index,
      `configuration ${configuration.index} is not the newest`,
    );
    this.#configurations.push(configuration);
  }

  /**
   * Removes the configurations at or after `index`.
   *
   * @returns True if the latest configuration changed.
   */
  truncateFrom(index: LogIndex): boolean {
    const before = this.latest;
    while (this.#configurations.length > 1 && this.latest.index >= index)
      this.#configurations.pop();
    assert(
      this.latest.index < index,
      `the oldest configuration ${this.latest.index} was truncated`,
    );
    return this.latest !== before;
  }

  /**
   * Removes the configurations before the latest committed configuration, because no truncation can
   * restore them.
   */
  compact(commitIndex: LogIndex): void {
    while (
      this.#configurations.length > 1 &&
      (this.#configurations[1]?.index ?? 0) <= commitIndex
    ) {
      this.#configurations.shift();
    }
  }

  /**
   * Replaces the history with the configurations that were read from the log after a repair.
   *
   * @returns True if the latest configuration changed.
   */
  replaceAll(configurations: readonly Configuration[]): boolean {
    const before = this.latest;
    this.#configurations = [...configurations];
    return this.latest.index !== before.index;
  }

  /** Replaces the history with the configuration from a snapshot. */
  reset(configuration: Configuration): void {
    this.#configurations = [configuration];
  }
}

/** Returns the member with the given node ID, or undefined if there is none. */
export function memberOf(configuration: Configuration, id: NodeId): Member | undefined {
  return configuration.members.find((member) => member.id === id);
}

/**
 * Checks whether a node is a voter. The incarnation (the ID of the data directory) must also match,
 * so a node whose data was wiped does not count as the voter that it used to be.
 */
export function isVoter(
  configuration: Configuration,
  id: NodeId,
  incarnation: Incarnation,
): boolean {
  const member = memberOf(configuration, id);
  return member?.role === "voter" && member.incarnation === incarnation;
}

/** Returns the members of `configuration` that are voters. */
export function votersOf(configuration: Configuration): readonly Member[] {
  return configuration.members.filter((member) => member.role === "voter");
}

/** A buffer that `majorityValue` reuses, so that it allocates no array per call. */
const sortedValues = new Float64Array(MAX_MEMBERS);

/**
 * Returns the highest value that a majority of the voters have reached or exceeded. For example,
 * the result for the values 9, 7 and 4 is 7. Returns 0 if there are no voters.
 */
export function majorityValue(
  configuration: Configuration,
  valueOf: (voter: Member) => number,
): number {
  let voters = 0;
  for (const member of configuration.members) {
    if (member.role !== "voter") continue;
    const value = valueOf(member);
    let position = voters;
    for (; position > 0 && (sortedValues[position - 1] ?? 0) < value; position--)
      sortedValues[position] = sortedValues[position - 1] ?? 0;
    sortedValues[position] = value;
    voters += 1;
  }
  // The n values are in descending order, so floor(n / 2) + 1 voters have at least the value at
  // position floor(n / 2).
  return voters === 0 ? 0 : (sortedValues[voters >> 1] ?? 0);
}

/** Returns the size of a quorum, which is more than half of the given number of voters. */
export function majorityOf(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

/**
 * Returns the members that result from `change`, or an explanation of why the change is invalid.
 *
 * A change adds or removes at most one voter, so every quorum of the old configuration overlaps
 * every quorum of the new configuration (thesis §4.1).
 */
export function changeMembers(
  before: Configuration,
  change: MembershipChange,
): { readonly members: readonly Member[] } | { readonly problem: string } {
  const changed = applyChange(before, change);
  if ("problem" in changed) return changed;
  const after = [...changed.members].sort((a, b) => a.id - b.id);
  if (after.length > MAX_MEMBERS)
    return { problem: `a cluster cannot have more than ${MAX_MEMBERS} members` };
  if (!after.some((member) => member.role === "voter")) {
    return { problem: `node ${change.id} is the only voter, and a cluster needs at least one` };
  }
  return { members: after };
}

function applyChange(
  before: Configuration,
  change: MembershipChange,
): { readonly members: readonly Member[] } | { readonly problem: string } {
  const { id } = change;
  const member = memberOf(before, id);
  const others = before.members.filter((other) => other !== member);
  if (change.type === "add" || change.type === "addLearner") {
    if (member !== undefined) return { problem: `node ${id} is already a member` };
    const role = change.type === "add" ? "joining" : "learner";
    return { members: [...others, { id, incarnation: change.incarnation, role }] };
  }
  if (member === undefined) return { problem: `node ${id} is not a member` };
  switch (change.type) {
    case "promote":
      if (member.role !== "learner") return { problem: `node ${id} is not a learner` };
      return { members: [...others, { ...member, role: "joining" }] };
    case "demote":
      if (member.role === "learner") return { problem: `node ${id} is already a learner` };
      return { members: [...others, { ...member, role: "learner" }] };
    case "remove":
      return { members: others };
    case "replace": {
      const { incarnation } = change;
      if (member.incarnation === incarnation)
        return { problem: `node ${id} is already a member with its current data directory` };
      const role = member.role === "learner" ? "learner" : "joining";
      return { members: [...others, { id, incarnation, role }] };
    }
  }
}

/**
 * Counts the voters that are in only one of the two lists. Voters with the same node ID but
 * different incarnations (data directories) count as different voters.
 */
export function countVoterChanges(before: readonly Member[], after: readonly Member[]): number {
  const voterKeys = (members: readonly Member[]): Set<string> =>
    new Set(
      members
        .filter(({ role }) => role === "voter")
        .map(({ id, incarnation }) => `${id} ${incarnation}`),
    );
  const [keysBefore, keysAfter] = [voterKeys(before), voterKeys(after)];
  let difference = 0;
  for (const key of keysBefore) if (!keysAfter.has(key)) difference += 1;
  for (const key of keysAfter) if (!keysBefore.has(key)) difference += 1;
  return difference;
}
