/** Tests the scan that finds the data directories of this machine's nodes. */

import { mkdirSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { recordCustomDirectory } from "../../../../src/client/lookup/custom-directories.ts";
import { readStoredIdentity } from "../../../../src/client/lookup/node-directories.ts";
import { scanNodes, type ScanSource } from "../../../../src/client/lookup/node-scan.ts";
import { fakeHost } from "../../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

/** Returns an empty machine, on which every directory counts as locked. */
function createMachine() {
  const root = temporaryDirectory("scan");
  const machine = fakeHost({ environment: { XDG_STATE_HOME: root }, serviceRoot: root });
  const reader = { readIdentity: readStoredIdentity, readLock: () => ({ holder: null }) };
  return {
    root,
    machine,
    create: (path: string, id: number) =>
      createNodeDirectory(join(root, path), { cluster: "g4", id }),
    scan: (...sources: ScanSource[]) => scanNodes(machine, sources, reader),
  };
}

describe("scanNodes", () => {
  it("returns the nodes of the given sources only, each with its origin, identity and lock", () => {
    const { machine, create, scan } = createMachine();
    const user = create("raft/g4/1", 1);
    const service = create("var/lib/raft/g4/2", 2);
    const recorded = create("disk", 3);
    const path = create("elsewhere", 4);
    recordCustomDirectory(machine, recorded);
    expect(scan("user", "service", "record", { path })).toMatchObject([
      { origin: "user", directory: user, dataDir: null, identity: { id: 1 } },
      { origin: "service", directory: service, dataDir: service, identity: { id: 2 } },
      { origin: "record", directory: recorded, dataDir: recorded, identity: { id: 3 } },
      { origin: "path", directory: path, dataDir: path, id: 4, state: "running here" },
    ]);
    expect(scan("user", "service").map(({ id }) => id)).toEqual([1, 2]);
  });

  it("follows a link in the default location of the services, but not in that of the user", () => {
    const { root, create, scan } = createMachine();
    const target = create("disk", 1);
    for (const parent of ["raft/g4", "var/lib/raft/g4"]) {
      mkdirSync(join(root, parent), { recursive: true });
      symlinkSync(target, join(root, parent, "1"));
    }
    expect(scan("user", "service").map(({ origin }) => origin)).toEqual(["service"]);
  });

  it("returns a directory without an identity only if it is in a default location", () => {
    const { machine, create, scan } = createMachine();
    const path = create("raft/g4/1", 1);
    recordCustomDirectory(machine, path);
    rmSync(join(path, "identity"));
    expect(scan("user", "record", { path })).toMatchObject([
      { origin: "user", cluster: "g4", id: 1, identity: null },
    ]);
  });
});
