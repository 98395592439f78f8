/** Assigns a script to the name of each scenario. */

import type { ScenarioName } from "../../playground/lessons.ts";
import { bareMajority } from "../challenges/bare-majority.ts";
import { doubleVote } from "../challenges/double-vote.ts";
import { earlyCommit } from "../challenges/early-commit.ts";
import { lostEntry } from "../challenges/lost-entry.ts";
import { mismatchedLogs } from "../challenges/mismatched-logs.ts";
import { outdatedLeader } from "../challenges/outdated-leader.ts";
import { overwrittenMajority } from "../challenges/overwritten-majority.ts";
import { riggedElection } from "../challenges/rigged-election.ts";
import { twoLeaders } from "../challenges/two-leaders.ts";
import { unsyncedEntry } from "../challenges/unsynced-entry.ts";
import type { Scenario } from "../script.ts";
import { election } from "./election.ts";
import { figure7 } from "./figure-7.ts";
import { figure8 } from "./figure-8.ts";
import { figure8e } from "./figure-8e.ts";
import { oneServer } from "./one-server.ts";
import { partitionedLeader } from "./partitioned-leader.ts";
import { sandbox } from "./sandbox.ts";
import { splitVote } from "./split-vote.ts";
import { threeServers } from "./three-servers.ts";

/** The scenarios by name. */
export const SCENARIOS: Readonly<Record<ScenarioName, Scenario>> = {
  "one-server": oneServer,
  "three-servers": threeServers,
  election,
  "split-vote": splitVote,
  "partitioned-leader": partitionedLeader,
  "figure-7": figure7,
  "figure-8": figure8,
  "figure-8e": figure8e,
  "bare-majority": bareMajority,
  "two-leaders": twoLeaders,
  "lost-entry": lostEntry,
  "rigged-election": riggedElection,
  "overwritten-majority": overwrittenMajority,
  "double-vote": doubleVote,
  "outdated-leader": outdatedLeader,
  "mismatched-logs": mismatchedLogs,
  "early-commit": earlyCommit,
  "unsynced-entry": unsyncedEntry,
  "sandbox-3": sandbox(3),
  "sandbox-5": sandbox(5),
};
