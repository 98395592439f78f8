/** Tests the checks that `raft recover` makes before the user confirms, and repeats afterward. */

import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { CommandClient } from "../../../../src/cli/cluster/with-client.ts";
import { recoverCluster } from "../../../../src/backup/commands/recover.ts";
import { lockDataDirectory } from "../../../../src/cli/host/node-locks.ts";
import { RaftError } from "../../../../src/client/errors.ts";
import { systemClock } from "../../../../src/base/os/clock.ts";
import { openRealDisk } from "../../../../src/base/os/real-disk.ts";
import { encodeTrim } from "../../../../src/formats/control-command.ts";
import { RECORD_KIND } from "../../../../src/formats/record.ts";
import type { NodeReport } from "../../../../src/formats/status-report.ts";
import { clusterIdOf } from "../../../../src/formats/cluster-id.ts";
import type { Identity } from "../../../../src/storage/directory/identity-file.ts";
import { tryReadIdentity } from "../../../../src/storage/directory/identity.ts";
import { LOG_LIMITS } from "../../../../src/storage/types.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
import { outcomeOf } from "../../../support/cli/run-command.ts";
import { clusterStatus, nodeStatus, suggestions } from "../../../support/cli/sample-data.ts";
import { REPORT } from "../../../support/fuzz/sample-frames.ts";
import {
  appendText,
  createLogFixture,
  drainMicrotasks,
  flushAll,
  nextRecord,
  createTestStorage,
  BOOTSTRAP_RECORD,
  MEMBER_IDENTITY,
  openTestStorage,
  appendAndFlush,
} from "../../../support/storage/log-fixture.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

/** The circumstances in which a test runs `raft recover`. */
interface Scenario {
  /** True if the user passes `--yes`. */
  readonly isConfirmed?: boolean;
  /**
   * The number of reachable voters, out of three, for each successive status request. Any further
   * request gets no response.
   */
  readonly reachableCounts?: readonly number[];
  /** The successor clusters that are recorded in the identity file of node 1. */
  readonly successors?: Identity["successors"];
  /** The status reports that the other nodes send in response to every status request. */
  readonly reports?: readonly Partial<NodeReport>[];
  /** The members that the status shows as unreachable. */
  readonly unreachableIds?: readonly number[];
  /** True if node 1 is running, and its data directory is not in the default location. */
  readonly hasCustomDataDir?: boolean;
  /** The segment header that node 1 received from the leader before its two entries. */
  readonly snapshot?: Uint8Array;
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
    isConfirmed = false,
    reachableCounts = [],
    successors = [],
    reports = [],
    unreachableIds = [],
    hasCustomDataDir = false,
    snapshot,
  }: Scenario = {},
) {
  const root = temporaryDirectory("recover");
  const directory = hasCustomDataDir ? join(root, "moved") : join(root, "raft", "raft", "1");
  const disk = openRealDisk(directory, true);
  createTestStorage(disk, LOG_LIMITS);
  const { log, hardStateFile: hardStates } = openTestStorage(disk, LOG_LIMITS);
  if (snapshot !== undefined) log.installSnapshot(snapshot);
  appendText(log, 1, ["one"]);
  await appendAndFlush(log, 1, ["two"]);
  log.close();
  hardStates.close();
  createNodeDirectory(directory, { ...MEMBER_IDENTITY, successors });
  const lock = hasCustomDataDir ? lockDataDirectory(directory, systemClock) : null;
  const others = hasCustomDataDir ? [{ id: 1, dataDir: directory, lastIndex: 2 }] : reports;
  const clusterId = clusterIdOf({ ...BOOTSTRAP_RECORD, cluster: "raft" });
  const allReports = others.map((other) => ({ ...REPORT, clusterId, lastTerm: 1, ...other }));
  const remainingLeaders = [...leaders];
  const remainingCounts = [...reachableCounts];
  const client = {
    clusters: async () => {
      const id = remainingLeaders.shift() ?? null;
      // Discovery also finds a leaderless cluster that has the same name but a different key.
      const other = { cluster: "raft", leader: null };
      return id === null ? [other] : [other, { cluster: "raft", leader: { id } }];
    },
    status: async () => {
      const reachableVoters = remainingCounts.shift();
      if (reachableVoters === undefined) throw new RaftError("NO_RESPONSE", "no node responds");
      const rows = unreachableIds.map((id) =>
        nodeStatus(id, { role: "unreachable", address: null }),
      );
      return clusterStatus(rows, { leader: null, voters: 3, reachableVoters, reports: allReports });
    },
  };
  const messages: string[] = [];
  const machine = fakeHost({ environment: { XDG_STATE_HOME: root } });
  const context = fakeCommandContext(machine, ["recover"], messages, answer);
  const session = {
    client,
    cluster: "raft",
    suggestions,
    timeoutMs: 1,
  } as unknown as CommandClient;
  const run = () => recoverCluster(session, null, isConfirmed, context);
  const outcome = await outcomeOf(run());
  lock?.release();
  const bootstrapRecord = tryReadIdentity(disk)?.bootstrapRecord;
  const isRecovered = (bootstrapRecord?.predecessor ?? null) !== null;
  if (isRecovered) {
    expect(await run(), "a second run must not create another cluster").toBe(0);
    expect(tryReadIdentity(disk)?.bootstrapRecord).toEqual(bootstrapRecord);
  }
  return { ...outcome, messages: messages.join("\n"), isRecovered };
}

const HAS_LEADER = /there is nothing to recover: cluster "raft" has a leader, node 2/;
const HAS_QUORUM =
  /2 of 3 voters of cluster "raft" are reachable, which is enough to elect a leader/;
const OTHER_NODE_AHEAD =
  /node 2 has a more up-to-date log[^]*Recover from node 2 instead, on lab-08\.\n/;
const OTHER_NODE_BEHIND = /Node 3 \(running on lab-09\): last index 9, term 0/;
const LOCAL_NODE = /Node 1 \(on this machine\): last index 2, term 1, last used/;
const successor = { clusterId: "7".repeat(32), resumed: false };
const other = { id: 2, userHost: "ana@lab-08" };

/** Returns a scenario in which the user passes `--yes` and the other nodes send `reports`. */
function confirmed(
  reachableCounts: readonly number[],
  ...reports: readonly Partial<NodeReport>[]
): Scenario {
  return { isConfirmed: true, reachableCounts, reports };
}

const paused = { ...confirmed([3, 3]), successors: [successor] };
const longerLog = confirmed([0], { ...other, lastIndex: 3 });
const laterTerm = confirmed([0], { ...other, lastIndex: 1, lastTerm: 2 });
const olderLog = confirmed([0, 0], { id: 3, userHost: "ana@lab-09", lastIndex: 9, lastTerm: 0 });

describe("raft recover", () => {
  /**
   * Each row has the title, the user's answer, the leader found by each discovery, the scenario,
   * the expected exit code (null if the command throws), and the expected message.
   */
  it.each<[string, string | null, (number | null)[], Scenario, number | null, RegExp]>([
    ["recovers the cluster if the user enters the cluster's name", "raft", [], {}, 0, LOCAL_NODE],
    ["changes nothing if the user enters a different name", "RAFT", [], {}, 4, LOCAL_NODE],
    ["changes nothing if the user enters an empty answer", "", [], {}, 4, LOCAL_NODE],
    ["fails if the cluster has a leader", "raft", [2], {}, null, HAS_LEADER],
    [
      "fails if a leader is elected while the prompt is shown",
      "raft",
      [null, 2],
      {},
      null,
      HAS_LEADER,
    ],
    [
      "checks for a leader a second time even if --yes skips the confirmation prompt",
      null,
      [null, 2],
      confirmed([]),
      null,
      HAS_LEADER,
    ],
    [
      "fails if enough voters are reachable to elect a leader",
      null,
      [],
      confirmed([2]),
      null,
      HAS_QUORUM,
    ],
    [
      "fails if a quorum becomes reachable while the command is running",
      null,
      [],
      confirmed([1, 2]),
      null,
      HAS_QUORUM,
    ],
    [
      "recovers the cluster if only a minority of the voters is reachable",
      null,
      [],
      confirmed([1, 1]),
      0,
      LOCAL_NODE,
    ],
    [
      "suggests starting the other unreachable nodes, but not the one that it recovers",
      null,
      [],
      { ...confirmed([1, 1]), unreachableIds: [1, 2] },
      0,
      /Start node 2 again/,
    ],
    [
      "recovers the cluster despite a reachable majority if that majority belongs to an obsolete cluster",
      null,
      [],
      paused,
      0,
      LOCAL_NODE,
    ],
    [
      "fails if another reachable node has a longer log than the local node",
      null,
      [],
      longerLog,
      null,
      OTHER_NODE_AHEAD,
    ],
    [
      "fails if another reachable node's log ends in a later term than the local log",
      null,
      [],
      laterTerm,
      null,
      OTHER_NODE_AHEAD,
    ],
    [
      "recovers the cluster if another reachable node's log is less up to date than the local log",
      null,
      [],
      olderLog,
      0,
      OTHER_NODE_BEHIND,
    ],
    [
      "finds the data directory of a running node even if the directory is not in the default location",
      "no",
      [],
      { reachableCounts: [0], hasCustomDataDir: true },
      4,
      LOCAL_NODE,
    ],
    [
      "fails and suggests --yes if there is no terminal for the prompt",
      null,
      [],
      {},
      null,
      /\.\/raft recover --cluster raft --yes/,
    ],
  ])("%s", async (_title, answer, leaders, scenario, code, text) => {
    const outcome = await recover(answer, leaders, scenario);
    expect(outcome).toMatchObject({ code, isRecovered: code === 0 });
    expect(outcome.messages + outcome.error).toMatch(text);
  });
});

describe("raft recover on a follower that was catching up", () => {
  it("warns of a store whose snapshot record the follower lacks, before the prompt", async () => {
    const { log: leader } = createLogFixture();
    leader.append(nextRecord(leader, 1, [Uint8Array.of(1)], { kind: RECORD_KIND.command }));
    for (let i = 0; i < 20; i++) await appendAndFlush(leader, 1, ["x".repeat(3_000)]);
    leader.append(nextRecord(leader, 1, [encodeTrim(20)], { kind: RECORD_KIND.trim }));
    await flushAll(leader);
    leader.markCommitted(leader.lastIndex);
    for (let tick = 0; tick < 20; tick++) {
      await drainMicrotasks();
      leader.tick(tick);
    }
    const { messages, isRecovered } = await recover("no", [], { snapshot: leader.readSnapshot()! });
    expect(messages).toMatch(
      /the key-value store is incomplete in the log of node 1[^]*Nothing was changed/,
    );
    expect(isRecovered).toBe(false);
  });
});
