/**
 * Decides for how long the addresses of an absent member still stand for its machine. They may go
 * to another machine at any time, but a program beside a crashed node must keep working.
 *
 * The times are on the wall clock, because they must outlast restarts and count while this machine
 * sleeps.
 */

import { MAX_ABSENCE_MS } from "../base/access.ts";
import type { Clock } from "../base/os/clock.ts";
import type { MonotonicMs, NodeId, WallMs } from "../base/types.ts";
import type { DataDirectory } from "./data-directory.ts";
import type { Peers } from "./peers.ts";

/** The dependencies of `MemberContacts`. */
export interface MemberContactsDependencies {
  readonly clock: Pick<Clock, "monotonicMs" | "wallMs">;
  readonly peers: Pick<Peers, "statusOf">;
  readonly directory: Pick<DataDirectory, "rememberedContact" | "rememberContact">;
}

/** The time of the last contact with the machine of each member. */
export class MemberContacts {
  readonly #deps: MemberContactsDependencies;
  /** Both clocks at the latest `update`, or at the start. */
  #updated: { readonly monotonicMs: MonotonicMs; readonly wallMs: WallMs };

  constructor(deps: MemberContactsDependencies) {
    this.#deps = deps;
    this.#updated = this.#readClocks();
  }

  /** Records which of these members have been heard. Call it about once a second. */
  update(ids: readonly NodeId[]): void {
    const { directory } = this.#deps;
    const now = this.#readClocks();
    for (const id of ids) {
      const savedMs = directory.rememberedContact(id);
      if (savedMs === null || savedMs > now.wallMs) directory.rememberContact(id, now.wallMs);
      // Use the earliest possible time, because this machine may have slept since the contact.
      else if (this.#wasJustHeard(id))
        directory.rememberContact(
          id,
          Math.max(savedMs, Math.min(this.#updated.wallMs, now.wallMs)),
        );
    }
    this.#updated = now;
  }

  /**
   * Reports whether a member's addresses still count. If so, records a request from one of them as
   * a contact.
   */
  handleRequest(id: NodeId): boolean {
    const { clock, directory } = this.#deps;
    const nowMs = clock.wallMs();
    const absentMs = nowMs - (directory.rememberedContact(id) ?? nowMs);
    if (absentMs > MAX_ABSENCE_MS) return this.#wasJustHeard(id);
    directory.rememberContact(id, nowMs);
    return true;
  }

  /** Reports whether a member's node has sent anything since the latest `update`. */
  #wasJustHeard(id: NodeId): boolean {
    return (this.#deps.peers.statusOf(id).lastContactMs ?? -Infinity) >= this.#updated.monotonicMs;
  }

  #readClocks(): { readonly monotonicMs: MonotonicMs; readonly wallMs: WallMs } {
    const { clock } = this.#deps;
    return { monotonicMs: clock.monotonicMs(), wallMs: clock.wallMs() };
  }
}
