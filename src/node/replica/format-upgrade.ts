/**
 * Raises the format version of the log once every member can read the new format. Until then, any
 * member can be downgraded to the previous release. Afterward, the leader adds no node that runs
 * that release. The README of `storage` lists the rules.
 */

import type { MonotonicMs, NodeIdentity } from "../../base/types.ts";
import type { Diagnostic } from "../../diagnostics/diagnostics.ts";
import type { MemberTooOldDiagnostic } from "../../diagnostics/messages/membership.ts";
import { encodeFormat } from "../../formats/control-command.ts";
import { CURRENT_FORMAT, formatToVersion, supportsFormat } from "../../formats/format.ts";
import { RECORD_KIND } from "../../formats/record.ts";
import type { Core } from "../../raft/core.ts";
import type { Member, MembershipChange } from "../../raft/types.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import type { Peers } from "../peers.ts";
import type { AppendInternal } from "./internal-entries.ts";

/** The time for which a member counts as connected after its last message. */
const RECENT_CONTACT_MS = 1_000;

/** The dependencies of `FormatUpgrade`. */
export interface FormatUpgradeDependencies {
  readonly self: Pick<NodeIdentity, "id">;
  readonly core: Pick<Core, "configuration">;
  readonly log: Pick<DiskLog, "state">;
  readonly peers: Pick<Peers, "connectionTo">;
  readonly append: AppendInternal;
}

/** Decides on the leader when to append the entry that enables this release's format. */
export class FormatUpgrade {
  readonly #deps: FormatUpgradeDependencies;

  constructor(deps: FormatUpgradeDependencies) {
    this.#deps = deps;
  }

  /**
   * Appends the format entry if the log has an older format, and all members are connected and
   * upgraded. Call once a second.
   */
  maybeRaise(nowMs: MonotonicMs): void {
    const { core, log, append } = this.#deps;
    if (log.state.summary.format >= CURRENT_FORMAT) return;
    if (core.configuration.members.every((member) => this.#isUpgraded(member, nowMs)))
      append(RECORD_KIND.format, encodeFormat(CURRENT_FORMAT));
  }

  /** Returns the reason why a change would add a node that cannot read the log, or null. */
  checkNewMember(change: MembershipChange): string | null {
    const problem = "incarnation" in change ? this.#diagnose(change) : null;
    if (problem === null) return null;
    const { id, version, requiredVersion } = problem;
    return `node ${id} runs raft ${version}, but the cluster's log requires raft ${requiredVersion} or later; upgrade node ${id} first`;
  }

  /**
   * The diagnostics for members that cannot read the log. There is such a member only if it was
   * downgraded before it had stored the format entry.
   */
  get diagnostics(): readonly Diagnostic[] {
    return this.#deps.core.configuration.members.flatMap((member) => this.#diagnose(member) ?? []);
  }

  /** Returns a diagnostic if the node is connected and its release cannot read the log. */
  #diagnose({
    id,
    incarnation,
  }: Pick<Member, "id" | "incarnation">): MemberTooOldDiagnostic | null {
    const { format } = this.#deps.log.state.summary;
    const remote = this.#deps.peers.connectionTo(id, incarnation)?.remote;
    if (remote?.kind !== "node" || supportsFormat(remote.hello.version, format)) return null;
    const { version } = remote.hello;
    return { type: "member too old", id, version, requiredVersion: formatToVersion(format) };
  }

  /** Reports whether a member is known to run a release that supports this release's format. */
  #isUpgraded({ id, incarnation }: Member, nowMs: MonotonicMs): boolean {
    if (id === this.#deps.self.id) return true;
    const connection = this.#deps.peers.connectionTo(id, incarnation);
    return (
      connection?.remote.kind === "node" &&
      nowMs - connection.lastContactMs <= RECENT_CONTACT_MS &&
      supportsFormat(connection.remote.hello.version, CURRENT_FORMAT)
    );
  }
}
