/** `raft recover` asks, and looks again after the answer. */

import { join } from "node:path";
import { expect, it } from "vitest";
import type { ClientSession } from "../../../src/cli/cluster/with-client.ts";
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

interface Around {
  readonly isSure?: boolean;
  /** Of three voters, so many answer at each look; then nobody does. */
  readonly answering?: readonly number[];
  readonly children?: Identity["successors"];
  /** What other nodes say at each look. */
  readonly reports?: readonly Partial<NodeReport>[];
  /** Node 1 runs, with its data not in the usual place. */
  readonly runsElsewhere?: boolean;
}

/** On the machine of stopped node 1, which holds two entries; `leaders`: who is heard to lead at
 *  each look. */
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
      // Somebody of that name waits with another key.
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
  } as unknown as ClientSession;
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

/** Nobody is asked; so many voters answer at each look, and say this. */
function sure(answering: readonly number[], ...reports: readonly Partial<NodeReport>[]): Around {
  return { isSure: true, answering, reports };
}

const waiting = { ...sure([3, 3]), children: [child] };
const longer = sure([0], { ...other, lastIndex: 3 });
const later = sure([0], { ...other, lastIndex: 1, lastTerm: 2 });
const less = sure([0, 0], { id: 3, userHost: "ana@lab-09", lastIndex: 9, lastTerm: 0 });

/** What is typed, who leads at each look, and what else is around; the exit code, null: it is
 *  refused, and what is said. */
it.each<[string, string | null, (number | null)[], Around, number | null, RegExp]>([
  ["when its name is typed", "raft", [], {}, 0, HERE],
  ["not when anything else is", "RAFT", [], {}, 4, HERE],
  ["nor when nothing is", "", [], {}, 4, HERE],
  ["not while somebody leads", "raft", [2], {}, null, LEADS],
  ["nor who leads since it asked", "raft", [null, 2], {}, null, LEADS],
  ["which it looks for where nobody is asked, too", null, [null, 2], sure([]), null, LEADS],
  ["not while a majority is about to elect", null, [], sure([2]), null, ELECTS],
  ["nor when it is there since it looked", null, [], sure([1, 2]), null, ELECTS],
  ["while a minority answers", null, [], sure([1, 1]), 0, HERE],
  ["while a majority waits for a child", null, [], waiting, 0, HERE],
  ["not where one that answers has a longer log", null, [], longer, null, MORE],
  ["nor one of a later term", null, [], later, null, MORE],
  ["where one that answers holds less", null, [], less, 0, LESS],
  ["from data elsewhere", "no", [], { answering: [0], runsElsewhere: true }, 4, HERE],
  ["not where nobody can be asked", null, [], {}, null, /\.\/raft recover --yes/],
])("founds a new cluster %s", async (_when, answer, leaders, around, code, text) => {
  const ended = await recover(answer, leaders, around);
  expect(ended).toMatchObject({ code, isChild: code === 0 });
  expect(ended.said + ended.error).toMatch(text);
});
