/** Tests the records of the data directories that a user has chosen with `--data-dir`. */

import { copyFileSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { recordCustomDirectory } from "../../../../src/client/lookup/custom-directories.ts";
import { fakeHost } from "../../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

describe("recordCustomDirectory", () => {
  it("forgets a deleted directory, but not that of another machine with a similar name", () => {
    const state = temporaryDirectory("state");
    const machine = fakeHost({ environment: { XDG_STATE_HOME: state } });
    const folder = join(state, "raft", ".data-dirs");
    for (const name of ["deleted", "new"])
      createNodeDirectory(join(state, name), { cluster: "raft", id: 1 });
    recordCustomDirectory(machine, join(state, "deleted"));
    rmSync(join(state, "deleted"), { recursive: true });
    const [own = ""] = readdirSync(folder);
    const foreign = own.replace("-", "-lab-");
    copyFileSync(join(folder, own), join(folder, foreign));

    recordCustomDirectory(machine, join(state, "new"));
    expect(readdirSync(folder)).not.toContain(own);
    expect(readdirSync(folder)).toContain(foreign);
  });
});
