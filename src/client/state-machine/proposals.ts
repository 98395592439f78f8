/**
 * Tracks the proposals of one replica until each has a result.
 *
 * A proposal is appended once, in the replica's session, and is never proposed again. Its result
 * comes from the log and not from the response to the append: the replica recognizes its own ID,
 * counter and content when it applies the command. A late or lost response therefore does not
 * matter.
 *
 * A proposal fails as soon as its append fails, even if the outcome is unknown. The session no
 * longer orders such a command, so a result could report a success that is out of call order.
 */

import { MAX_ENTRY_BYTES } from "../../base/limits.ts";
import { messageOf } from "../../base/text.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import { formatLatency } from "../../diagnostics/durations.ts";
import type { Clock } from "../../os/clock.ts";
import { encodePrefixed, PREFIX_BYTES } from "../../protocol/state-machines.ts";
import { CallTimer } from "../../os/call-timer.ts";
import { RaftError } from "../errors.ts";
import type { SessionGroup } from "../session-group.ts";
import { Session } from "../session.ts";
import type { EncodedCommand } from "./applier.ts";
import { unknownProposalError } from "./errors.ts";
import { encodeValue } from "./plain-data.ts";
import { randomSenderId } from "../../os/entropy.ts";
import type { ProposeOptions } from "./types.ts";

/** The maximum size of an encoded command, in bytes. */
const MAX_COMMAND_BYTES = MAX_ENTRY_BYTES - PREFIX_BYTES;

/** One call of `propose` that has no result yet. */
interface Proposal<Result> {
  /** The prefix and the encoded command, as they are appended. */
  readonly payload: Uint8Array;
  readonly resolve: (result: Result) => void;
  readonly reject: (error: Error) => void;
  readonly startedMs: MonotonicMs;
  /** The time at which the call times out. Set to the current time if the caller aborts. */
  deadlineMs: MonotonicMs;
  /** The index at which the command was committed, or null while the append is pending. */
  index: LogIndex | null;
  /** Stops listening to the caller's abort signal. Null if the caller supplied no signal. */
  removeAbortListener: (() => void) | null;
}

/** Appends the commands of one replica, and settles each call when its command is applied. */
export class Proposals<Result> {
  readonly #stateMachineId: LogIndex;
  readonly #version: number;
  readonly #replicaId: number;
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #session: Session;
  readonly #timer: CallTimer;
  /** The pending proposals by counter. */
  readonly #pending = new Map<number, Proposal<Result>>();
  #nextCounter = 0;

  constructor(stateMachineId: LogIndex, version: number, group: SessionGroup) {
    this.#version = version;
    this.#stateMachineId = stateMachineId;
    this.#replicaId = randomSenderId(group.entropy);
    this.#clock = group.rpc.clock;
    this.#timeoutMs = group.timeoutMs;
    this.#session = new Session(group, "command");
    this.#timer = new CallTimer(this.#clock, (nowMs) => this.#expire(nowMs));
  }

  /**
   * Appends a command, and calls `resolve` or `reject` later.
   *
   * @throws {RaftError} `INVALID_ARGUMENT` if the command is not plain data or is too large.
   */
  add(
    command: unknown,
    options: ProposeOptions | undefined,
    resolve: (result: Result) => void,
    reject: (error: Error) => void,
  ): void {
    const content = encodeCommand(command);
    const counter = this.#nextCounter++;
    const prefix = {
      id: this.#stateMachineId,
      senderId: this.#replicaId,
      version: this.#version,
      counter,
    };
    const startedMs = this.#clock.monotonicMs();
    const deadlineMs = startedMs + (options?.timeoutMs ?? this.#timeoutMs);
    const proposal: Proposal<Result> = {
      payload: encodePrefixed(prefix, content),
      resolve,
      reject,
      startedMs,
      deadlineMs,
      index: null,
      removeAbortListener: null,
    };
    this.#pending.set(counter, proposal);
    if (options?.signal !== undefined) this.#watchAbortSignal(options.signal, proposal);
    this.#session.send(proposal.payload, options).then(
      ({ index }) => this.#awaitResult(proposal, index),
      (error: RaftError) => this.#take(counter)?.reject(appendFailedError(error)),
    );
  }

  /** Resolves the call that proposed a command, if this replica proposed it. */
  handleApplied(command: EncodedCommand, result: Result): void {
    this.#takeProposalOf(command)?.resolve(result);
  }

  /** Rejects the call that proposed a command that could not be applied. */
  handleFailed(command: EncodedCommand, error: Error): void {
    this.#takeProposalOf(command)?.reject(error);
  }

  /**
   * Rejects all pending calls, because the replica has stopped. Their outcome is unknown, except
   * after an upgrade: the replica has applied every command before the upgrade record, and its
   * commands after that record have no effect.
   */
  stop(reason: RaftError): void {
    const isKnown = reason.code === "STATE_MACHINE_UPGRADED";
    const summary = `outcome unknown: the command has no result, because ${reason.summary}`;
    for (const counter of this.#pending.keys())
      this.#take(counter)?.reject(isKnown ? reason : unknownProposalError(summary, reason));
    this.#session.close();
    this.#timer.cancel();
  }

  #watchAbortSignal(signal: AbortSignal, proposal: Proposal<Result>): void {
    const abort = (): void => {
      proposal.deadlineMs = this.#clock.monotonicMs();
      this.#timer.fireBy(proposal.deadlineMs);
    };
    signal.addEventListener("abort", abort);
    proposal.removeAbortListener = () => signal.removeEventListener("abort", abort);
  }

  /** Lets a proposal whose command is committed wait for its result until its deadline. */
  #awaitResult(proposal: Proposal<Result>, index: LogIndex): void {
    proposal.index = index;
    if (this.#pending.size > 0) this.#timer.fireBy(proposal.deadlineMs);
  }

  /**
   * Rejects the proposals whose deadlines have passed. A proposal with a pending append is left to
   * the session, which has the same deadline and knows whether the command can still be appended.
   */
  #expire(nowMs: MonotonicMs): void {
    for (const [counter, { index, deadlineMs, startedMs }] of this.#pending) {
      if (index === null) continue;
      if (deadlineMs > nowMs) this.#timer.fireBy(deadlineMs);
      else this.#take(counter)?.reject(timeoutError(index, nowMs - startedMs));
    }
  }

  /**
   * Removes and returns the pending proposal of a committed command, if there is one. The content
   * must match too, because any client can read this replica's ID from the log and use it.
   */
  #takeProposalOf({ prefix, bytes, start, end }: EncodedCommand): Proposal<Result> | undefined {
    if (prefix.senderId !== this.#replicaId) return undefined;
    const content = this.#pending.get(prefix.counter)?.payload.subarray(PREFIX_BYTES);
    const isOwn = content && Buffer.compare(content, bytes.subarray(start, end)) === 0;
    return isOwn ? this.#take(prefix.counter) : undefined;
  }

  #take(counter: number): Proposal<Result> | undefined {
    const proposal = this.#pending.get(counter);
    this.#pending.delete(counter);
    proposal?.removeAbortListener?.();
    return proposal;
  }
}

function encodeCommand(command: unknown): Uint8Array {
  let content: Uint8Array;
  try {
    content = encodeValue("command", command);
  } catch (cause) {
    const advice =
      "Nothing was proposed. A command must be plain data, such as objects, arrays, strings and numbers.";
    const summary = `invalid argument: ${messageOf(cause)}`;
    throw new RaftError("INVALID_ARGUMENT", summary, { advice, cause });
  }
  if (content.length <= MAX_COMMAND_BYTES) return content;
  const summary = `invalid argument: the encoded command has ${content.length} bytes, but the limit is ${MAX_COMMAND_BYTES} bytes`;
  const advice = "Nothing was proposed. Split the command into smaller commands.";
  throw new RaftError("INVALID_ARGUMENT", summary, { advice });
}

function timeoutError(index: LogIndex, waitedMs: number): RaftError {
  return unknownProposalError(
    `outcome unknown: the command was committed at index ${index}, but this replica did not reach it within ${formatLatency(waitedMs)}, so its result is not known`,
  );
}

/** Returns the error of a proposal whose append has failed with `error`. */
function appendFailedError(error: RaftError): RaftError {
  if (error.code === "OUTCOME_UNKNOWN") return unknownProposalError(error.summary, error);
  if (error.code !== "REQUEST_ID_EXPIRED") return error;
  const summary =
    "outcome unknown: the cluster no longer remembers whether it appended the command";
  return unknownProposalError(summary, error);
}
