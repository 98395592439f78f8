/** Tests the checks that `raft recover` makes before the user confirms, and repeats afterward. */

import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { CommandClient } from "../../../src/cli/cluster/with-client.ts";
import { recoverCluster } from "../../../src/cli/commands/recover.ts";
import { lockDataDirectory } from "../../../src/cli/host/local-nodes.ts";
import { RaftError } from "../../../src/client/errors.ts";
import { systemClock } from "../../../src/os/clock.ts";
import { openRealDisk } from "../../../src/os/real-disk.ts";
import type { NodeReport } from "../../../src/protocol/status-report.ts";
import { clusterIdOf } from "../../../src/storage/directory/cluster-id.ts";
import { tryReadIdentity, type Identity } from "../../../src/storage/directory/identity.ts";
import { LOG_LIMITS } from "../../../src/storage/types.ts";
import {
  commandContext,
  endOf,
  suggestions,
  linuxMachine,
  makeNode,
} from "../../support/cli/cli-fixture.ts";
import { REPORT } from "../../support/fuzz/sample-frames.ts";
import {
  appendText,
  createTestStore,
  BOOTSTRAP_RECORD,
  MEMBER_IDENTITY,
  openTestStore,
  appendAndFlush,
} from "../../support/storage/log-fixture.ts";
import { temporaryFolder } from "../../support/temporary-directory.ts";

/** The circumstances in which a test runs `raft recover`. */
interface Around {
  /** True if the user passes `--yes`. */
  readonly isSure?: boolean;
  /**
   * The number of reachable voters, out of three, for each successive status request. Any further
   * request gets no response.
   */
  readonly answering?: readonly number[];
  /** The successor clusters that are recorded in the identity file of node 1. */
  readonly children?: Identity["successors"];
  /** The status reports that the other nodes send in response to every status request. */
  readonly reports?: readonly Partial<NodeReport>[];
  /** True if node 1 is running, and its data directory is not in the default location. */
  readonly runsElsewhere?: boolean;
}

/**
 * Runs `raft recover` on the machine of node 1, whose log has two entries. The node is stopped
 * unless the scenario says otherwise.
 *
 * @param answer - The user's answer to the confirmation prompt, or null if there is no terminal.
 * @param leaders - The leader that each successive discovery finds, or null if it finds none.
 */
async function recover(
  answer: string | null,
  leaders: readonly (number | null)[],
  {
    isSure = false,
    answering = [],
    children = [],
    reports = [],
    runsElsewhere = false,
  }: Around = {},
) {
  const folder = temporaryFolder("recover");
  const directory = runsElsewhere ? join(folder, "moved") : join(folder, "raft", "raft", "1");
  const disk = openRealDisk(directory, true);
  createTestStore(disk, LOG_LIMITS);
  const { log, hardStateStore: hardStates } = openTestStore(disk, LOG_LIMITS);
  appendText(log, 1, ["one"]);
  await appendAndFlush(log, 1, ["two"]);
  log.close();
  hardStates.close();
  makeNode(directory, { ...MEMBER_IDENTITY, successors: children });
  const lock = runsElsewhere ? lockDataDirectory(directory, systemClock) : null;
  const others = runsElsewhere ? [{ id: 1, dataDir: directory, lastIndex: 2 }] : reports;
  const clusterId = clusterIdOf({ ...BOOTSTRAP_RECORD, cluster: "raft" });
  const heard = others.map((other) => ({ ...REPORT, clusterId, lastTerm: 1, ...other }));
  const left = [...leaders];
  const voting = [...answering];
  const client = {
    clusters: async () => {
      const id = left.shift() ?? null;
      // Discovery also finds a leaderless cluster that has the same name but a different key.
      const other = { cluster: "raft", leader: null };
      return id === null ? [other] : [other, { cluster: "raft", leader: { id } }];
    },
    status: async () => {
      const reachableVoters = voting.shift();
      if (reachableVoters === undefined) throw new RaftError("NO_RESPONSE", "no node responds");
      return { voters: 3, reachableVoters, nodes: [], reports: heard };
    },
  };
  const said: string[] = [];
  const machine = linuxMachine({ environment: { XDG_STATE_HOME: folder } });
  const context = commandContext(machine, ["recover"], said, answer);
  const session = {
    client,
    cluster: "raft",
    suggestions,
    timeoutMs: 1,
  } as unknown as CommandClient;
  const run = () => recoverCluster(session, null, isSure, context);
  const ended = await endOf(run());
  lock?.release();
  const founding = tryReadIdentity(disk)?.bootstrapRecord;
  const isChild = (founding?.predecessor ?? null) !== null;
  if (isChild) {
    expect(await run(), "typed again it founds nothing").toBe(0);
    expect(tryReadIdentity(disk)?.bootstrapRecord).toEqual(founding);
  }
  return { ...ended, said: said.join("\n"), isChild };
}

const LEADS = /there is nothing to recover: cluster "raft" has a leader, node 2/;
const ELECTS = /2 of 3 voters of cluster "raft" are reachable, which is enough to elect a leader/;
const MORE =
  /node 2 has a more up-to-date log[^]* on lab-08:\n {4}\.\/raft recover --data-dir \/disk\/2\n/;
const LESS = /Node 3 \(running on lab-09\): last index 9, term 0/;
const HERE = /Node 1 \(on this machine\): last index 2, term 1, last used/;
const child = { clusterId: "7".repeat(32), resumed: false };
const other = { id: 2, userHost: "ana@lab-08", dataDir: "/disk/2" };

/** Returns a scenario in which the user passes `--yes` and the other nodes send `reports`. */
function sure(answering: readonly number[], ...reports: readonly Partial<NodeReport>[]): Around {
  return { isSure: true, answering, reports };
}

const waiting = { ...sure([3, 3]), children: [child] };
const longer = sure([0], { ...other, lastIndex: 3 });
const later = sure([0], { ...other, lastIndex: 1, lastTerm: 2 });
const less = sure([0, 0], { id: 3, userHost: "ana@lab-09", lastIndex: 9, lastTerm: 0 });

describe("raft recover", () => {
  /**
   * Each row has the title, the user's answer, the leader found by each discovery, the scenario, the
   * expected exit code (null if the command throws), and the expected message.
   */
  it.each<[string, string | null, (number | null)[], Around, number | null, RegExp]>([
    ["recovers the cluster if the user enters the cluster's name", "raft", [], {}, 0, HERE],
    ["changes nothing if the user enters a different name", "RAFT", [], {}, 4, HERE],
    ["changes nothing if the user enters an empty answer", "", [], {}, 4, HERE],
    ["fails if the cluster has a leader", "raft", [2], {}, null, LEADS],
    ["fails if a leader is elected while the prompt is shown", "raft", [null, 2], {}, null, LEADS],
    ["checks for a leader a second time even with --yes", null, [null, 2], sure([]), null, LEADS],
    ["fails if enough voters are reachable to elect a leader", null, [], sure([2]), null, ELECTS],
    [
      "fails if a quorum becomes reachable after the first check",
      null,
      [],
      sure([1, 2]),
      null,
      ELECTS,
    ],
    [
      "recovers the cluster if only a minority of the voters is reachable",
      null,
      [],
      sure([1, 1]),
      0,
      HERE,
    ],
    [
      "recovers the cluster if the reachable majority is paused because a successor cluster exists",
      null,
      [],
      waiting,
      0,
      HERE,
    ],
    ["fails if a reachable node has a longer log", null, [], longer, null, MORE],
    ["fails if the log of a reachable node ends in a later term", null, [], later, null, MORE],
    ["recovers the cluster if a reachable node has a less up-to-date log", null, [], less, 0, LESS],
    [
      "finds the data of a running node outside the default location",
      "no",
      [],
      { answering: [0], runsElsewhere: true },
      4,
      HERE,
    ],
    [
      "fails and suggests --yes if there is no terminal for the prompt",
      null,
      [],
      {},
      null,
      /\.\/raft recover --yes/,
    ],
  ])("%s", async (_when, answer, leaders, around, code, text) => {
    const ended = await recover(answer, leaders, around);
    expect(ended).toMatchObject({ code, isChild: code === 0 });
    expect(ended.said + ended.error).toMatch(text);
  });
});
