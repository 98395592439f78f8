/** Tests how commands find the data directories of the nodes on this machine. */

import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { summarizeLocalNodes } from "../../../src/cli/cluster/client-failure.ts";
import { listDefaultNodesChecked, findLocalNodes } from "../../../src/cli/host/local-nodes.ts";
import { wipeDirectory } from "../../../src/storage/directory/wipe.ts";
import { suggestions, linuxMachine, makeNode } from "../../support/cli/cli-fixture.ts";
import { BOOTSTRAP_RECORD } from "../../support/storage/log-fixture.ts";
import { temporaryFolder } from "../../support/temporary-directory.ts";

const folder = temporaryFolder("near", afterAll);

function nodeIn(id: number, ...path: string[]): string {
  return makeNode(join(folder, ...path), { cluster: "raft", id });
}

const usual = nodeIn(1, "state", "raft", "raft", "1");
const below = nodeIn(2, "work", "d2");
const further = nodeIn(3, "work", "ours", "3");

/**
 * Returns the data directories that `findLocalNodes` finds from `workingDirectory`. Also checks
 * that the default location contains only node 1.
 */
function near(workingDirectory: string): readonly string[] {
  const environment = { XDG_STATE_HOME: join(folder, "state") };
  const machine = linuxMachine({ environment, workingDirectory });
  expect(listDefaultNodesChecked(machine).map(({ directory }) => directory)).toEqual([usual]);
  return findLocalNodes(machine).map(({ directory }) => directory);
}

describe("summarizeLocalNodes", () => {
  const start = (cluster: string, ...path: string[]) => {
    const nodes = [1, 2, 3].map((id) => {
      const founding = { ...BOOTSTRAP_RECORD, cluster };
      const node = { cluster, id, bootstrapRecord: founding, createdAtMs: 1 };
      const directory = makeNode(join(folder, ...path, String(id)), node);
      const dataDir = path[0] === "together" ? null : directory;
      return { cluster, id, directory, dataDir, lock: null };
    });
    return summarizeLocalNodes(nodes, suggestions).map((node) => node.startCommand);
  };

  it("suggests one `up --local` command for all nodes of a local cluster, with --data-dir if needed", () => {
    const usually = start("local", "together", "raft", "local");
    expect(usually).toEqual(Array(3).fill("./raft up --local 3"));
    const elsewhere = start("local", "mine");
    expect(elsewhere).toEqual(
      Array(3).fill(`./raft up --local 3 --data-dir ${join(folder, "mine")}`),
    );
  });
});

describe("findLocalNodes", () => {
  it("ignores a data directory that was wiped", () => {
    wipeDirectory(nodeIn(4, "state", "raft", "raft", "4"));
    expect(near(join(folder, "nowhere"))).toEqual([usual]);
  });

  it("finds nodes in the default location and up to two levels below the working directory", () => {
    expect(near(join(folder, "work"))).toEqual([usual, below, further]);
    expect(near(join(folder, "nowhere"))).toEqual([usual]);
  });

  it("finds a node whose data directory is the working directory, and lists no node twice", () => {
    expect(near(below)).toEqual([usual, below]);
    expect(near(usual)).toEqual([usual]);
  });
});
