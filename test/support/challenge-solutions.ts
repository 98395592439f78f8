/** Lists the solutions of the rules' challenges, which tests replay with and without a browser. */

import type { ScenarioName } from "../../src/teaching/playground/lessons.ts";
import type { RuleName } from "../../src/teaching/playground/rules.ts";
import type { UserAction } from "../../src/teaching/playground/run.ts";
import type { SafetyProperty } from "../../src/teaching/playground/safety.ts";
import { Player } from "./playground.ts";

/** An action at the current step, or a move forward to the next step whose sentence matches. */
export type Move = UserAction | { readonly type: "until"; readonly sentence: RegExp };

/** The last hint of a rule's challenge, and what comes of it. */
export interface Solution {
  readonly name: ScenarioName;
  readonly rule: RuleName;
  /** The moves, from the last step of the scenario on. */
  readonly moves: readonly Move[];
  readonly property: SafetyProperty;
  /** The sentence of the step at which the property is violated and the challenge is solved. */
  readonly violatingStep: RegExp;
  /** The sentence of the step at which the restored rule takes effect. */
  readonly savingStep: RegExp;
}

/** The solutions, in the order of the menu. */
export const SOLUTIONS: readonly Solution[] = [
  {
    name: "double-vote",
    rule: "durable-vote",
    moves: [
      { type: "crash", node: 2 },
      { type: "restart", node: 2 },
    ],
    property: "Election Safety",
    violatingStep: /Node 3 becomes the leader of term 2/,
    savingStep: /Node 2 rejects the vote: it has already voted for node 1/,
  },
  {
    name: "outdated-leader",
    rule: "up-to-date-log",
    moves: [
      { type: "crash", node: 1 },
      { type: "reconnect", node: 2 },
    ],
    property: "Leader Completeness",
    violatingStep: /Node 2 becomes the leader of term 2/,
    savingStep: /Node 3 rejects the pre-vote: its last entry has index 2/,
  },
  {
    name: "mismatched-logs",
    rule: "previous-entry",
    moves: [
      { type: "crash", node: 2 },
      { type: "restart", node: 1 },
    ],
    property: "Log Matching",
    violatingStep: /Node 1 accepts the message of leader \d, although/,
    savingStep: /Node 1 .*rejects entry 4: its entry 3 has term 1/,
  },
  {
    name: "early-commit",
    rule: "own-term-commit",
    moves: [
      { type: "restart", node: 1 },
      { type: "until", sentence: /The client learns that "ant" is committed/ },
      { type: "crash", node: 1 },
      { type: "restart", node: 2 },
    ],
    property: "Leader Completeness",
    violatingStep: /Node 2 becomes the leader/,
    savingStep: /does not commit it/,
  },
  {
    name: "unsynced-entry",
    rule: "sync-before-ack",
    moves: [
      { type: "send", node: 1, text: "cat" },
      { type: "until", sentence: /The client learns that "cat" is committed/ },
      { type: "crash", node: 1 },
      { type: "crash", node: 2 },
      { type: "restart", node: 2 },
    ],
    property: "Leader Completeness",
    violatingStep: /Node [23] becomes the leader/,
    savingStep: /Node 2 appends entry 2 \("cat"\)/,
  },
];

/** Opens the challenge of a solution, and plays its moves. */
export async function playSolution({ name, moves }: Solution, seed?: number): Promise<Player> {
  const player = (await Player.open(name, seed)).goToEnd();
  for (const move of moves) {
    if (move.type === "until") player.goTo(move.sentence);
    else await player.act(move);
  }
  return player;
}
