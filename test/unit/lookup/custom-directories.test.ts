/** Tests the records of the data directories that a user has chosen with `--data-dir`. */

import { copyFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { recordCustomDirectory } from "../../../src/lookup/custom-directories.ts";
import { fakeHost } from "../../support/cli/fake-command-context.ts";
import { temporaryDirectory } from "../../support/temporary-directory.ts";

describe("recordCustomDirectory", () => {
  it("forgets a deleted directory, but not that of another machine with a similar name", () => {
    const state = temporaryDirectory("state");
    const machine = fakeHost({ environment: { XDG_STATE_HOME: state } });
    const folder = join(state, "raft", ".data-dirs");
    recordCustomDirectory(machine, join(state, "deleted"));
    const [own = ""] = readdirSync(folder);
    const foreign = own.replace("-", "-lab-");
    copyFileSync(join(folder, own), join(folder, foreign));

    recordCustomDirectory(machine, state);
    expect(readdirSync(folder)).not.toContain(own);
    expect(readdirSync(folder)).toContain(foreign);
  });
});
