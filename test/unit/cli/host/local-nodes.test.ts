/** Tests how commands find the data directories of the nodes on this machine. */

import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { summarizeLocalNodes } from "../../../../src/cli/cluster/client-failure.ts";
import { listDefaultNodesChecked, findLocalNodes } from "../../../../src/cli/host/local-nodes.ts";
import { wipeDirectory } from "../../../../src/storage/offline/real-directory.ts";
import { fakeHost } from "../../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
import { suggestions } from "../../../support/cli/sample-data.ts";
import { BOOTSTRAP_RECORD } from "../../../support/storage/log-fixture.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

const root = temporaryDirectory("local-nodes", afterAll);

function createNode(id: number, ...path: string[]): string {
  return createNodeDirectory(join(root, ...path), { cluster: "raft", id });
}

const inDefaultLocation = createNode(1, "state", "raft", "raft", "1");
const oneLevelDown = createNode(2, "work", "d2");
const twoLevelsDown = createNode(3, "work", "ours", "3");

/**
 * Returns the data directories that `findLocalNodes` finds from `workingDirectory`. Also checks
 * that the default location contains only node 1.
 */
function findDirectories(workingDirectory: string): readonly string[] {
  const environment = { XDG_STATE_HOME: join(root, "state") };
  const machine = fakeHost({ environment, workingDirectory });
  expect(listDefaultNodesChecked(machine).map(({ directory }) => directory)).toEqual([
    inDefaultLocation,
  ]);
  return findLocalNodes(machine).map(({ directory }) => directory);
}

describe("summarizeLocalNodes", () => {
  const startCommands = (cluster: string, ...path: string[]) => {
    const nodes = [1, 2, 3].map((id) => {
      const bootstrapRecord = { ...BOOTSTRAP_RECORD, cluster };
      const node = { cluster, id, bootstrapRecord, createdAtMs: 1 };
      const directory = createNodeDirectory(join(root, ...path, String(id)), node);
      const dataDir = path[0] === "default" ? null : directory;
      return { cluster, id, directory, dataDir, lock: null };
    });
    return summarizeLocalNodes(nodes, suggestions).map((node) => node.startCommand);
  };

  it("suggests one `raft up --local` command to start all nodes of a single-machine cluster", () => {
    const withDefaultDirectory = startCommands("local", "default", "raft", "local");
    expect(withDefaultDirectory).toEqual(Array(3).fill("./raft up --local 3"));
    const withCustomDirectory = startCommands("local", "custom");
    expect(withCustomDirectory).toEqual(
      Array(3).fill(`./raft up --local 3 --data-dir ${join(root, "custom")}`),
    );
  });
});

describe("findLocalNodes", () => {
  it("ignores a data directory that was wiped", () => {
    wipeDirectory(createNode(4, "state", "raft", "raft", "4"));
    expect(findDirectories(join(root, "nowhere"))).toEqual([inDefaultLocation]);
  });

  it("finds nodes in the default location and up to two levels below the working directory", () => {
    expect(findDirectories(join(root, "work"))).toEqual([
      inDefaultLocation,
      oneLevelDown,
      twoLevelsDown,
    ]);
    expect(findDirectories(join(root, "nowhere"))).toEqual([inDefaultLocation]);
  });

  it("finds a node whose data directory is the working directory, and lists no node twice", () => {
    expect(findDirectories(oneLevelDown)).toEqual([inDefaultLocation, oneLevelDown]);
    expect(findDirectories(inDefaultLocation)).toEqual([inDefaultLocation]);
  });
});
