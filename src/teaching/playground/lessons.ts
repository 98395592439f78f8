/** Lists the scenarios, so that the page's menu and the help can show them without their code. */

import type { RuleName } from "./rules.ts";

/** A scenario as a menu shows it. */
export interface Lesson {
  /** The heading under which the menu lists the scenario. */
  readonly section: "Lessons" | "Challenges" | "Break a rule" | "Free play";
  readonly title: string;
  /** What happens or what to do, in at most 60 characters. */
  readonly summary: string;
  /** The rules that are off when the scenario starts. By default, all rules are on. */
  readonly rulesOff?: readonly RuleName[];
  /** True for the first lesson, which shows neither internal entries nor the safety checks. */
  readonly isIntroduction?: boolean;
}

/** The scenarios by name, in the order in which a student should take them. */
export const LESSONS = {
  "one-server": {
    section: "Lessons",
    title: "Why one server is not enough",
    summary: "A client stores a value, and the only server crashes",
    isIntroduction: true,
  },
  "three-servers": {
    section: "Lessons",
    title: "Three servers, one value",
    summary: "The value survives a crash, because a majority has it",
  },
  election: {
    section: "Lessons",
    title: "Leader election",
    summary: "The leader crashes, and the other nodes elect a new one",
  },
  "split-vote": {
    section: "Lessons",
    title: "Split vote",
    summary: "Two candidates tie, and random timeouts resolve the tie",
  },
  "partitioned-leader": {
    section: "Lessons",
    title: "Partitioned leader",
    summary: "A leader that is cut off cannot commit, and is replaced",
  },
  "figure-7": {
    section: "Lessons",
    title: "Figure 7: log repair",
    summary: "A new leader repairs six inconsistent logs",
  },
  "figure-8": {
    section: "Lessons",
    title: "Figure 8: stored on a majority, but not committed",
    summary: "An entry is on a majority, and is still overwritten",
  },
  "figure-8e": {
    section: "Lessons",
    title: "Figure 8 (e): committed with an entry of the current term",
    summary: "The other ending of Figure 8: the entry commits and survives",
  },
  "bare-majority": {
    section: "Challenges",
    title: "A bare majority",
    summary: "Commit an entry with as few nodes as possible",
  },
  "two-leaders": {
    section: "Challenges",
    title: "Two leaders",
    summary: "Make two nodes believe that they lead",
  },
  "lost-entry": {
    section: "Challenges",
    title: "Lose an entry",
    summary: "Make an entry disappear from the leader's disk",
  },
  "rigged-election": {
    section: "Challenges",
    title: "Rig an election",
    summary: "Make node 3 win because of its log",
  },
  "overwritten-majority": {
    section: "Challenges",
    title: "Overwrite a majority",
    summary: "Get an entry on a majority overwritten",
  },
  "double-vote": {
    section: "Break a rule",
    title: "Vote twice",
    summary: "Get two leaders elected in one term",
    rulesOff: ["durable-vote"],
  },
  "outdated-leader": {
    section: "Break a rule",
    title: "Elect an outdated node",
    summary: "Lose a committed entry in an election",
    rulesOff: ["up-to-date-log"],
  },
  "mismatched-logs": {
    section: "Break a rule",
    title: "Hide a conflict",
    summary: "Make a follower keep a wrong entry",
    rulesOff: ["previous-entry"],
  },
  "early-commit": {
    section: "Break a rule",
    title: "Commit too early",
    summary: "Lose an entry that was committed by counting copies",
    rulesOff: ["own-term-commit"],
  },
  "unsynced-entry": {
    section: "Break a rule",
    title: "Acknowledge too early",
    summary: "Lose an entry that a follower has acknowledged",
    rulesOff: ["sync-before-ack"],
  },
  "sandbox-3": {
    section: "Free play",
    title: "Free play with three nodes",
    summary: "A healthy cluster of three nodes waits for your actions",
  },
  "sandbox-5": {
    section: "Free play",
    title: "Free play with five nodes",
    summary: "A healthy cluster of five nodes waits for your actions",
  },
} as const satisfies Record<string, Lesson>;

/** The name of a scenario, as `--scenario` accepts it. */
export type ScenarioName = keyof typeof LESSONS;

/** The names of all scenarios, in the order of the menu. */
export const SCENARIO_NAMES = Object.keys(LESSONS) as readonly ScenarioName[];

/** Checks whether a scenario is the first lesson. Random faults are no lesson. */
export function isIntroduction(scenario: ScenarioName | object): boolean {
  const lesson: Lesson | null = typeof scenario === "string" ? LESSONS[scenario] : null;
  return lesson?.isIntroduction === true;
}

/** The seed with which the menu and `--scenario` start a scenario. */
export const DEFAULT_SEED = 1;
