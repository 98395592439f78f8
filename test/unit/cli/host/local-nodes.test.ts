/** Tests how commands find the data directories of the nodes on this machine. */

import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { listDefaultNodesChecked, findLocalNodes } from "../../../../src/cli/host/local-nodes.ts";
import { wipeDirectory } from "../../../../src/storage/offline/real-directory.ts";
import { fakeHost } from "../../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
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
