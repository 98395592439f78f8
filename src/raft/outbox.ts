/** Outbox. */

import type { LogIndex, NodeId, Term } from "../base/types.ts";
import type { CoreEvent, OutgoingMessage, InternalEntry, Ready, SendAction } from "./ready.ts";

/** Messages that wait for a hard state write; the oldest is dropped beyond this, like a lost
 *  datagram. */
const MAX_HELD_MESSAGES = 128;

const EMPTY: readonly never[] = Object.freeze([]);

/** Empty lists are shared and frozen, so a turn without output allocates next to nothing. */
export class Outbox {
  #messages: OutgoingMessage[] = [];
  #held: OutgoingMessage[] = [];
  #sends: SendAction[] = [];
  #snapshots: { to: NodeId; term: Term; round: number }[] = [];
  #reads: { readId: number; index: LogIndex | null }[] = [];
  #events: CoreEvent[] = [];
  /** What the node has not appended yet. */
  internalEntry: InternalEntry | null = null;

  addMessage(outgoing: OutgoingMessage): void {
    this.#messages.push(outgoing);
  }

  /** Keeps a message until the hard state is durable. */
  hold(outgoing: OutgoingMessage): void {
    if (this.#held.length >= MAX_HELD_MESSAGES) this.#held.shift();
    this.#held.push(outgoing);
  }

  /** The hard state is durable: what waited for it may leave. */
  releaseHeld(): void {
    for (const held of this.#held) this.#messages.push(held);
    this.#held = [];
  }

  /** A new term began before the messages of the old one could leave. */
  dropHeld(): void {
    this.#held = [];
  }

  addSend(action: SendAction): void {
    this.#sends.push(action);
  }

  addSnapshot(to: NodeId, term: Term, round: number): void {
    this.#snapshots.push({ to, term, round });
  }

  addReadResult(readId: number, index: LogIndex | null): void {
    this.#reads.push({ readId, index });
  }

  addEvent(addEvent: CoreEvent): void {
    this.#events.push(addEvent);
  }

  takeReady(hardState: Ready["hardState"], committed: LogIndex | null): Ready {
    const ready: Ready = {
      hardState,
      messages: this.#messages.length === 0 ? EMPTY : this.#messages,
      sends: this.#sends.length === 0 ? EMPTY : this.#sends,
      snapshots: this.#snapshots.length === 0 ? EMPTY : this.#snapshots,
      committed,
      reads: this.#reads.length === 0 ? EMPTY : this.#reads,
      events: this.#events.length === 0 ? EMPTY : this.#events,
      internalEntry: this.internalEntry,
    };
    if (this.#messages.length > 0) this.#messages = [];
    if (this.#sends.length > 0) this.#sends = [];
    if (this.#snapshots.length > 0) this.#snapshots = [];
    if (this.#reads.length > 0) this.#reads = [];
    if (this.#events.length > 0) this.#events = [];
    this.internalEntry = null;
    return ready;
  }
}
