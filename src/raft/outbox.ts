/** Collects the output of the Raft core until the caller takes it. */

import type { LogIndex, NodeId, Term } from "../base/types.ts";
import type { CoreEvent, OutgoingMessage, CoreEntry, Ready, SendAction } from "./ready.ts";

/**
 * The maximum number of messages that wait for a hard state write. Beyond this limit the oldest
 * message is dropped, which Raft tolerates like any lost message.
 */
const MAX_HELD_MESSAGES = 128;

/** The list that all empty `Ready` fields share, so that an idle core allocates no arrays. */
const EMPTY: readonly never[] = Object.freeze([]);

/** The messages, send instructions, read results and events for the next `Ready`. */
export class Outbox {
  #messages: OutgoingMessage[] = [];
  #held: OutgoingMessage[] = [];
  #sends: SendAction[] = [];
  #snapshots: { to: NodeId; term: Term; round: number }[] = [];
  #reads: { readId: number; index: LogIndex | null }[] = [];
  #events: CoreEvent[] = [];
  /** The no-op or configuration entry that the leader created and the caller has not taken yet. */
  coreEntry: CoreEntry | null = null;

  /** Queues a message that may be sent immediately. */
  addMessage(outgoing: OutgoingMessage): void {
    this.#messages.push(outgoing);
  }

  /** Holds a message back until the current term and vote are synced to disk. */
  hold(outgoing: OutgoingMessage): void {
    if (this.#held.length >= MAX_HELD_MESSAGES) this.#held.shift();
    this.#held.push(outgoing);
  }

  /** Whether any message waits for the term and vote to be synced to disk. */
  get hasHeld(): boolean {
    return this.#held.length > 0;
  }

  /** Queues the held messages for sending. Call this method once the term and vote are on disk. */
  releaseHeld(): void {
    for (const held of this.#held) this.#messages.push(held);
    this.#held = [];
  }

  /** Discards the held messages. Call this method when a new term makes them obsolete. */
  dropHeld(): void {
    this.#held = [];
  }

  /** Queues an instruction to send records to a follower. */
  addSend(action: SendAction): void {
    this.#sends.push(action);
  }

  /** Queues an instruction to send a snapshot to a follower. */
  addSnapshot(to: NodeId, term: Term, round: number): void {
    this.#snapshots.push({ to, term, round });
  }

  /** Queues the result of a linearizable read. A null `index` means that the read failed. */
  addReadResult(readId: number, index: LogIndex | null): void {
    this.#reads.push({ readId, index });
  }

  /** Queues an event for the caller. */
  addEvent(event: CoreEvent): void {
    this.#events.push(event);
  }

  /** The events that the next `takeReady` will return. */
  get events(): readonly CoreEvent[] {
    return this.#events;
  }

  /** Returns all queued output and empties the queues. Held messages remain in the outbox. */
  takeReady(hardState: Ready["hardState"], committed: LogIndex | null): Ready {
    const ready: Ready = {
      hardState,
      messages: this.#messages.length === 0 ? EMPTY : this.#messages,
      sends: this.#sends.length === 0 ? EMPTY : this.#sends,
      snapshots: this.#snapshots.length === 0 ? EMPTY : this.#snapshots,
      committed,
      reads: this.#reads.length === 0 ? EMPTY : this.#reads,
      events: this.#events.length === 0 ? EMPTY : this.#events,
      coreEntry: this.coreEntry,
    };
    if (this.#messages.length > 0) this.#messages = [];
    if (this.#sends.length > 0) this.#sends = [];
    if (this.#snapshots.length > 0) this.#snapshots = [];
    if (this.#reads.length > 0) this.#reads = [];
    if (this.#events.length > 0) this.#events = [];
    this.coreEntry = null;
    return ready;
  }
}
