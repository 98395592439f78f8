/** Records the state and result after each command, and compares every replica with that record. */

import { isError, isPromise } from "../base/realm.ts";
import { messageOf } from "../base/text.ts";
import type { LogIndex } from "../base/types.ts";
import { formatUserValue, MUTATE_STATE_ADVICE } from "../client/state-machine/errors.ts";
import { decodeValue, encodeValue } from "../client/state-machine/plain-data.ts";
import { ReducerDetector } from "../client/state-machine/reducer-detector.ts";
import {
  type ApplyContext,
  STATE_MACHINE_RULES,
  type StateMachine,
} from "../client/state-machine/types.ts";
import { CAUSES, formatDifference } from "./findings.ts";
import { ReplicaGlobals } from "./replica-globals.ts";
import { copyThroughSnapshot } from "./snapshot-copy.ts";
import { findDifference, toTree, type ValueTree } from "./value-tree.ts";

/** The seed of a check, and the user's functions that examine a state. */
interface HistoryOptions<State> {
  readonly seed: number;
  readonly invariant?: (state: State) => unknown;
  readonly select?: (state: State) => unknown;
}

/** What the history knows about one replica. */
interface Participant {
  name: string;
  /** Whether the replica has started from a snapshot. */
  isRestored: boolean;
  readonly globals: ReplicaGlobals;
}

/** One command of the log, or the start of the log before any command. */
interface Step {
  /** The context of the command. The index is 0 at the start of the log. */
  readonly context: ApplyContext;
  /** The encoded command, or null at the start of the log. */
  readonly command: Uint8Array | null;
  /** What the first replica that reached this step had, by "state", "snapshot()" or "result". */
  first?: { readonly replica: Participant; readonly parts: Parts };
}

type Parts = Readonly<Record<string, ValueTree>>;

/** A definition that reports to a `CommandHistory`. Use it for a single replica. */
interface ObservedDefinition<State extends object, Command, Result> {
  readonly definition: StateMachine<State, Command, Result>;
  /** Checks the state with which the replica has started, which includes the log up to `index`. */
  readonly handleStart: (state: State, index: LogIndex) => void;
}

/** The commands of one check, and the earliest of them at which something was wrong. */
export class CommandHistory<State extends object, Command, Result> {
  /** The number of replicas that have started from a snapshot instead of the first command. */
  restoreCount = 0;
  readonly #definition: StateMachine<State, Command, Result>;
  readonly #options: HistoryOptions<State>;
  /** The steps in log order. */
  readonly #steps: Step[] = [{ context: { index: 0, timeMs: 0 }, command: null }];
  #replicaCount = 0;
  #finding: {
    readonly index: LogIndex;
    readonly error: Error;
    readonly isRestored: boolean;
  } | null = null;

  constructor(definition: StateMachine<State, Command, Result>, options: HistoryOptions<State>) {
    this.#definition = definition;
    this.#options = options;
  }

  /** The number of commands that at least one replica has applied. */
  get commandCount(): number {
    return this.#steps.length - 1;
  }

  /** The error for the lowest index at which something was wrong, or null. */
  get failure(): Error | null {
    return this.#finding?.error ?? null;
  }

  /** Whether any command has led to a state other than the initial one. */
  get hasStateChanged(): boolean {
    return this.#steps.some(({ first }) => !this.#isInitial(first!.parts));
  }

  /** Returns the definition for a further replica. */
  addReplica(): ObservedDefinition<State, Command, Result> {
    const { replica, definition } = this.#createParticipant();
    const detector = new ReducerDetector(definition, false);
    let checkedState: State | null = null;
    const handleStart = (state: State, index: LogIndex): void => {
      if (state === checkedState) return;
      checkedState = state;
      const step = this.#stepAt(index);
      if (step.command !== null) {
        replica.isRestored = true;
        replica.name += " (from a snapshot)";
        this.restoreCount++;
      }
      const cause = replica.isRestored ? CAUSES.restore : CAUSES.initial;
      this.#compare(replica, step, state, cause);
    };
    const apply = (state: State, command: Command, context: ApplyContext): Result => {
      const { index } = context;
      handleStart(state, index - 1);
      if (this.#stepAt(index).context.index < index)
        this.#steps.push({ context, command: new Uint8Array(encodeValue("command", command)) });
      const step = this.#stepAt(index);
      detector.hasMutated ||= replica.isRestored;
      detector.beforeApply(state);
      const result = this.#apply(replica, step, state, () =>
        definition.apply(state, command, context),
      );
      if (detector.afterApply(state, command, result) === "strong") {
        const details = `  result: ${formatUserValue(result)}\n${MUTATE_STATE_ADVICE}`;
        this.#report(replica, step, "apply() returns a new state instead of mutating it", details);
      }
      return result;
    };
    return { definition: { ...definition, apply }, handleStart };
  }

  /**
   * Applies all commands again, and restores the state from a snapshot after each. This finds the
   * first state that a snapshot loses, even if no replica happened to write a snapshot of it.
   */
  replayWithSnapshots(): void {
    // A state machine that fails without any snapshot would fail here too, with the wrong cause.
    if (this.#finding?.isRestored === false || this.commandCount === 0) return;
    const { replica, definition } = this.#createParticipant();
    replica.name += " (from a snapshot)";
    replica.isRestored = true;
    let state = definition.initial();
    for (const [position, step] of this.#steps.entries()) {
      if (!this.#isEarliest(step)) return;
      const next = this.#steps[position + 1];
      try {
        const restored = copyThroughSnapshot(definition, state);
        state = restored;
        this.#compare(replica, step, restored, CAUSES.restore);
        if (next === undefined) return;
        const command = decodeValue(next.command!) as Command;
        const applyNext = () =>
          this.#apply(replica, next, restored, () =>
            definition.apply(restored, command, next.context),
          );
        if (definition.snapshot === undefined) applyNext();
        else
          this.#compare(
            replica,
            step,
            copyThroughSnapshot(definition, restored, applyNext),
            CAUSES.mutatedSnapshot,
          );
      } catch (cause) {
        // An error of `apply` has already been reported, for the next command.
        if (this.failure?.cause !== cause)
          this.#report(replica, step, "cannot write and load a snapshot", messageOf(cause), cause);
        return;
      }
    }
  }

  /** Creates a participant, and a definition whose functions use that participant's globals. */
  #createParticipant() {
    const number = ++this.#replicaCount;
    const globals = new ReplicaGlobals(this.#options.seed, number);
    const original = this.#definition;
    const properties = Object.keys(STATE_MACHINE_RULES).map((key) => {
      const value: unknown = Reflect.get(original, key);
      if (typeof value !== "function") return [key, value];
      const call = value.bind(original) as (...args: unknown[]) => unknown;
      // Only the proposer calls `validate`, so that function may read the real clock.
      return [
        key,
        key === "validate" ? call : (...args: unknown[]) => globals.run(() => call(...args)),
      ];
    });
    const replica: Participant = { name: `replica ${number}`, isRestored: false, globals };
    return { replica, definition: Object.fromEntries(properties) as typeof original };
  }

  /** Returns the last step at or before `index`. */
  #stepAt(index: LogIndex): Step {
    return this.#steps.findLast(({ context }) => context.index <= index)!;
  }

  #apply(replica: Participant, step: Step, state: State, apply: () => Result): Result {
    let result: Result;
    try {
      result = apply();
    } catch (cause) {
      const details = `  ${replica.name}: ${messageOf(cause)}\nAn error stops the replica. To reject a command, return a result that says so, or define validate().`;
      this.#report(replica, step, "apply() throws an error", details, cause);
      throw cause;
    }
    const isRestored = replica.isRestored || step.first?.replica.isRestored === true;
    const cause = isRestored ? CAUSES.afterRestore : CAUSES.outside;
    this.#compare(replica, step, state, cause, { result: toTree(result) });
    return result;
  }

  /**
   * Compares a replica with the first one that reached `step`, or records it as the first.
   *
   * @param defaultCause - The cause to report if there is no evidence for another.
   */
  #compare(
    replica: Participant,
    step: Step,
    state: State,
    defaultCause: string,
    result?: Parts,
  ): void {
    const call = replica.globals.takeLastCall();
    let parts: Parts;
    try {
      parts = { ...this.#partsOf(state), ...result };
    } catch (cause) {
      return this.#report(
        replica,
        step,
        "select() or snapshot() throws an error",
        messageOf(cause),
        cause,
      );
    }
    step.first ??= { replica, parts };
    const difference = differenceOf(step.first.parts, parts);
    // Check every replica, because the invariant may read fields that are not compared.
    if (difference === null) return this.#checkInvariant(replica, step, state);
    if (!this.#isEarliest(step)) return;
    const isShared =
      call === null &&
      step.command !== null &&
      !this.#isInitial(this.#partsOf(this.#definition.initial()));
    const otherCause = isShared ? CAUSES.sharedInitial : defaultCause;
    const cause = call === null ? otherCause : CAUSES.global(call);
    const other = step.first.replica;
    const details = formatDifference(difference, [other.name, replica.name], cause);
    this.#report(other.isRestored ? other : replica, step, "the replicas differ", details);
  }

  /**
   * Copies the parts of a state that all replicas must agree on. The values of `snapshot` stand in
   * for class instances, whose fields can be private, or can differ as the shape of a tree does.
   */
  #partsOf(state: State): Parts {
    const { select } = this.#options;
    if (select !== undefined) return { "select(state)": toTree(select(state)) };
    let hasInstance = false;
    const parts = { state: toTree(state, () => (hasInstance = true)) };
    if (!hasInstance) return parts;
    return { ...parts, "snapshot(state)": toTree([...(this.#definition.snapshot?.(state) ?? [])]) };
  }

  #isInitial(parts: Parts): boolean {
    return differenceOf(this.#steps[0]!.first!.parts, { ...parts, result: undefined }) === null;
  }

  #checkInvariant(replica: Participant, step: Step, state: State): void {
    try {
      const verdict = this.#options.invariant?.(state);
      if (isPromise(verdict)) {
        verdict.catch(() => {});
        throw new Error("invariant() returned a promise, but it must be synchronous");
      }
      if (isError(verdict)) throw verdict;
      if (Array.isArray(verdict))
        throw new Error("invariant() returned an array. Return a boolean, a string or nothing.");
      if (typeof verdict === "string" || (verdict !== undefined && !verdict))
        throw new Error(`invariant() returned ${formatUserValue(verdict)}`);
    } catch (cause) {
      const details = `  state of ${replica.name}: ${formatUserValue(state)}\n${messageOf(cause)}`;
      this.#report(replica, step, "the invariant is violated", details, cause);
    }
  }

  /** Reports whether nothing was wrong up to `step`. A lagging replica reaches early steps late. */
  #isEarliest({ context }: Step): boolean {
    return context.index < (this.#finding?.index ?? Infinity);
  }

  #report(
    { isRestored }: Participant,
    step: Step,
    summary: string,
    details: string,
    cause?: unknown,
  ): void {
    if (!this.#isEarliest(step)) return;
    const { index } = step.context;
    const place =
      step.command === null
        ? "before the first command"
        : `at command ${this.#steps.indexOf(step)} (log index ${index})\n  command: ${formatUserValue(decodeValue(step.command))}`;
    const error = new Error(`${summary} ${place}\n${details}`, { cause });
    this.#finding = { index, isRestored, error };
  }
}

/** Returns the first difference in the parts that `actual` has, or null if there is none. */
function differenceOf(expected: Parts, actual: Parts) {
  for (const [name, tree] of Object.entries(actual)) {
    const difference = findDifference(expected[name], tree);
    if (difference !== null) return { ...difference, path: name + difference.path };
  }
  return null;
}
