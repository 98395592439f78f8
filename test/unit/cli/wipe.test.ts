/** Tests the confirmation prompt and the messages of `raft wipe`. */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { chooseNodes, wipeCommand } from "../../../src/cli/commands/wipe.ts";
import { temporaryFolder } from "../../support/temporary-directory.ts";
import { BOOTSTRAPPED_FIELDS } from "../../support/storage/log-fixture.ts";
import {
  commandContext,
  endOf,
  linuxMachine,
  makeNode,
  runTyped,
} from "../../support/cli/cli-fixture.ts";

/**
 * Runs `raft wipe 7` on a host that has the data of node 7, a member of cluster g4.
 *
 * @param answer - The user's answer to the confirmation prompt, or null if there is no terminal.
 */
async function wipe(answer: string | null) {
  const folder = temporaryFolder("wipe");
  const node = { cluster: "g4", id: 7, ...BOOTSTRAPPED_FIELDS };
  const directory = makeNode(join(folder, "raft", "g4", "7"), node);
  const said: string[] = [];
  const machine = linuxMachine({ environment: { XDG_STATE_HOME: folder } });
  const context = commandContext(machine, ["wipe", "7", "--cluster", "g4"], said, answer);
  const ended = await endOf(runTyped(wipeCommand, { _: ["7"], cluster: "g4" }, context));
  return { ...ended, said, isThere: existsSync(join(directory, "identity")) };
}

describe("raft wipe", () => {
  it.each(["yes", "y", "Yes"])("deletes the data if the user answers %s", async (answer) => {
    const { code, said, isThere } = await wipe(answer);
    expect([code, isThere]).toEqual([0, false]);
    expect(said).toContain("Delete this data? [y/N] ");
    expect(said.join("\n")).toContain(
      "start the node and run:\n    ./raft members replace 7 --cluster g4",
    );
  });

  it.each(["no", "", "yesterday"])(
    "deletes nothing and exits with code 4 if the user answers %j",
    async (answer) => {
      const { code, said, isThere } = await wipe(answer);
      expect([code, isThere, said.at(-1)]).toEqual([4, true, "Nothing was deleted."]);
    },
  );

  it("lists the possible commands, with --cluster where needed, if the node to wipe is ambiguous", () => {
    const nowhere = { directory: "", dataDir: null, lock: null };
    const node = (cluster: string, id: number) => ({ cluster, id, ...nowhere });
    const hand = [node("hand", 1), node("hand", 2)];
    const choice = (cluster: string | null, here = hand, typed: "all" | 1 | null = null) => {
      return () => chooseNodes(here, cluster, typed, "./raft");
    };
    const ofHand =
      "one of these commands:\n    ./raft wipe 1 --cluster hand\n    ./raft wipe 2 --cluster hand\n    ./raft wipe all --cluster hand";
    expect(choice("hand")).toThrow(ofHand);
    expect(choice("hand", [...hand, node("raft", 1)])).toThrow(ofHand);
    expect(choice(null, [node("raft", 1), node("raft", 2)])).toThrow(
      "one of these commands:\n    ./raft wipe 1\n    ./raft wipe 2\n    ./raft wipe all",
    );
    const two = [node("raft", 1), node("g4", 1)];
    for (const typed of [1, "all"] as const)
      expect(choice(null, two, typed)).toThrow(
        "more than one cluster has nodes on this machine\nChoose one with --cluster g4 or --cluster raft.",
      );
    expect(choice("hand", [...hand, ...two], "all")()).toEqual(hand);
  });

  it("deletes nothing and suggests the same command with --yes if there is no terminal", async () => {
    const { error, isThere } = await wipe(null);
    expect(error).toContain("To proceed without a prompt:\n    ./raft wipe 7 --cluster g4 --yes");
    expect(isThere).toBe(true);
  });
});
