/**
 * Defines a run of the playground and its outcome. The page, the worker and `raft simulate`
 * exchange these values, which are plain JSON.
 */

import type { NodeId } from "../../base/types.ts";
import type { Recording, TracedMessage } from "../../formats/trace/events.ts";
import type { Moment } from "../trace/steps.ts";
import { DEFAULT_SEED, type Lesson, LESSONS, type ScenarioName } from "./lessons.ts";
import type { RuleName } from "./rules.ts";
import type { SafetyCounts, SafetyProperty, Violation } from "./safety.ts";

/** The largest values that a run may have. They bound the work that a link can cause. */
export const RUN_LIMITS = {
  seed: 0xffff_ffff,
  nodes: 9,
  entries: 100_000,
  /** The number of random crashes, and also the number of random partitions. */
  faults: 1_000,
  actions: 200,
  /** The length of an entry in characters as a reader counts them, so an emoji is one. */
  textLength: 20,
  /** The size of an entry in UTF-8. Such an entry always fits in its label. */
  textBytes: 60,
  /** The delay of one message. */
  delayMs: 5_000,
  /** The number of recorded events. A run that reaches it ends early. */
  events: 50_000,
  /** The simulated time. A run that reaches it ends early. */
  timeMs: 600_000,
} as const;

/** The complete input of a simulation. The same run always has the same outcome. */
export interface Run {
  /** The scenario or the random faults that steer the cluster until the user's first action. */
  readonly scenario: ScenarioName | RandomFaults;
  /** The seed of all random numbers, from 0 to `RUN_LIMITS.seed`. */
  readonly seed: number;
  /**
   * The rules that are switched off, in the order of `RULES`. The hidden setup of a scenario always
   * has all rules.
   */
  readonly rulesOff: readonly RuleName[];
  /** The user's actions, oldest first. */
  readonly actions: readonly TimedAction[];
}

/** Returns the run with which the menu and `--scenario` start a scenario. It has no actions. */
export function initialRunOf(scenario: ScenarioName): Run {
  const { rulesOff = [] }: Lesson = LESSONS[scenario];
  return { scenario, seed: DEFAULT_SEED, rulesOff, actions: [] };
}

/** A request to repeat the actions of a run after the user has switched rules on or off. */
export interface Flip {
  readonly run: Run;
  /** The rules that are off in the new run, in any order. */
  readonly rulesOff: readonly RuleName[];
}

/** The result of a `Flip`. */
export interface FlippedRun {
  /** An ordinary run. Its actions have new moments from the point at which the runs differ. */
  readonly run: Run;
  readonly outcome: Outcome;
  /**
   * The number of actions that the new run lacks, because their message does not exist in it, or
   * because it ends before them.
   */
  readonly skippedActions: number;
  /** The property that only the old run violates, if a rule was restored. Otherwise null. */
  readonly averted: SafetyProperty | null;
  /**
   * The step at which a restored rule prevents the violation of the old run. Null if `averted` is
   * null, and also if the new run takes a course that never needs the rule.
   */
  readonly rescue: Rescue | null;
}

/** The step at which a rule takes effect. */
export interface Rescue {
  readonly rule: RuleName;
  /** The ID of a step in the replay of the new run. */
  readonly stepId: string;
  /** What the rule does at that step, in one or two sentences. */
  readonly sentence: string;
}

/** The size and the faults of a run without a script. The keys appear in `--json` output. */
export interface RandomFaults {
  readonly nodes: number;
  /** The number of entries that the client appends. */
  readonly entries: number;
  /** The number of times that a node is killed and restarted. */
  readonly crashes: number;
  /** The number of times that a node, usually the leader, is partitioned from the other nodes. */
  readonly partitions: number;
  /** The probability that a datagram between two machines is lost, from 0 to 1. */
  readonly loss: number;
  /** The probability that a datagram between two machines is duplicated, from 0 to 1. */
  readonly duplicate: number;
  /** The probability that a datagram between two machines is delayed, from 0 to 1. */
  readonly reorder: number;
}

/** Something that the user does to a simulated cluster. */
export type UserAction =
  /** Kills a node or starts it again. A crash loses the writes that are not synced yet. */
  | { readonly type: "crash" | "restart"; readonly node: NodeId }
  /** Freezes a node's process or lets it continue, as SIGSTOP and SIGCONT do. */
  | { readonly type: "pause" | "resume"; readonly node: NodeId }
  /** Makes a node's election timer expire now (§5.2). */
  | { readonly type: "timeout"; readonly node: NodeId }
  /** Cuts or heals all links of a node. */
  | { readonly type: "isolate" | "reconnect"; readonly node: NodeId }
  /** Cuts or heals one link in both directions. A cut also drops the messages on the link. */
  | { readonly type: "cut" | "heal"; readonly node: NodeId; readonly peer: NodeId }
  /** Starts a client that can reach only `node`, and that appends an entry. */
  | { readonly type: "send"; readonly node: NodeId; readonly text: string }
  /** Starts a client that can reach only `node`, and that reads the newest client entry. */
  | { readonly type: "read"; readonly node: NodeId }
  /** Drops the `SentMessage` with the given ID, together with the rest of its datagram. */
  | { readonly type: "drop"; readonly message: number }
  /** Delays the `SentMessage` with the given ID, together with the rest of its datagram. */
  | { readonly type: "delay"; readonly message: number; readonly delayMs: number };

/** An action, and the moment of the run at which it happens. */
export type TimedAction = UserAction & { readonly at: Moment };

/** The result of simulating a run, with everything that the page shows of it. */
export interface Outcome {
  readonly recording: Recording;
  /** The recorded messages that have entered the network, in the order of sending. */
  readonly messages: readonly SentMessage[];
  /** The progress of the safety checks, oldest first. Use `safetyAt` to read it. */
  readonly safety: readonly SafetyCounts[];
  /** The violation of a property of Figure 3 at which the run has ended, or null. */
  readonly violation: Violation | null;
  /**
   * A description of each failed check, including `violation`. The run ends at the first one. Any
   * other failed check is a bug in raft, and so is `violation` if all rules are on.
   */
  readonly violations: readonly string[];
  /** A hash of the run as 16 hexadecimal digits. Identical runs have the same hash. */
  readonly fingerprint: string;
  /** True if the run has ended early, because it has reached one of the `RUN_LIMITS`. */
  readonly isTruncated: boolean;
  /** True if the page shows the newest committed client entry as the value that a node stores. */
  readonly showsValue: boolean;
  /** The task and its state, or null if the scenario is no challenge. */
  readonly challenge: ChallengeState | null;
}

/** A Raft message on its way through the simulated network. */
export interface SentMessage {
  /** The position of the message's "send" event in the recording. */
  readonly id: number;
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: TracedMessage;
  /** The last moment before the message arrived or was dropped. Null if the run ended first. */
  readonly inFlightUntil: Moment | null;
}

/** A task for the user, and how far a run has come with it. */
export interface ChallengeState {
  /** The task, in one or two sentences. */
  readonly goal: string;
  /** The hints, from a nudge to the full solution. */
  readonly hints: readonly string[];
  /** The ID of the step from which the user may act. Null if the script has ended before it. */
  readonly turnStepId: string | null;
  /** Each change of the verdict, oldest first. Only the last one can be "solved" or "failed". */
  readonly verdicts: readonly Verdict[];
}

/** The state of a challenge from one step on. */
export interface Verdict {
  /** The ID of the first step of the run's replay to which the verdict applies. */
  readonly stepId: string;
  readonly status: "open" | "solved" | "failed";
  /** The progress so far, the lesson of the solution, or the reason for the failure. */
  readonly text: string;
}

/** Reports that a run cannot be simulated. The message consists of sentences for the user. */
export class InvalidRun extends Error {}
