/** Tests the confirmation prompt and the messages of `raft wipe`. */

import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { chooseNodes, wipeCommand } from "../../../../src/backup/commands/wipe.ts";
import { recordCustomDirectory } from "../../../../src/client/lookup/custom-directories.ts";
import { HARD_STATE_FILE } from "../../../../src/storage/directory/hard-state.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
import { outcomeOf, runCommand } from "../../../support/cli/run-command.ts";
import { BOOTSTRAPPED_FIELDS } from "../../../support/storage/log-fixture.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

/**
 * Runs `raft wipe 7` on a host that has the data of node 7, a member of cluster g4.
 *
 * @param answer - The user's answer to the confirmation prompt, or null if there is no terminal.
 */
async function wipe(answer: string | null) {
  const root = temporaryDirectory("wipe");
  const node = { cluster: "g4", id: 7, ...BOOTSTRAPPED_FIELDS };
  const directory = createNodeDirectory(join(root, "raft", "g4", "7"), node);
  const messages: string[] = [];
  const machine = fakeHost({ environment: { XDG_STATE_HOME: root } });
  const context = fakeCommandContext(machine, ["wipe", "7", "--cluster", "g4"], messages, answer);
  const outcome = await outcomeOf(runCommand(wipeCommand, { _: ["7"], cluster: "g4" }, context));
  return { ...outcome, messages, dataExists: existsSync(join(directory, "identity")) };
}

describe("raft wipe", () => {
  it.each(["yes", "y", "Yes"])(
    "deletes the node's data if the user confirms the prompt (answer: %s)",
    async (answer) => {
      const { code, messages, dataExists } = await wipe(answer);
      expect([code, dataExists]).toEqual([0, false]);
      expect(messages).toContain("Delete this data? [y/N] ");
      expect(messages.join("\n")).toContain(
        "If no other member still has its data, this deletes the whole cluster. Otherwise,",
      );
    },
  );

  it.each(["no", "", "yesterday"])(
    "deletes nothing and exits with code 4 if the user does not confirm the prompt (answer: %j)",
    async (answer) => {
      const { code, messages, dataExists } = await wipe(answer);
      expect([code, dataExists, messages.at(-1)]).toEqual([4, true, "Nothing was deleted."]);
    },
  );

  it("deletes an unreadable identity only if the directory has another file of a node", async () => {
    const directory = temporaryDirectory("wipe");
    const identity = join(directory, "identity");
    const context = fakeCommandContext(fakeHost(), ["wipe"], []);
    const run = () =>
      outcomeOf(runCommand(wipeCommand, { _: [], "data-dir": directory, yes: true }, context));
    writeFileSync(identity, "a private key of another program");
    expect((await run()).error).toMatch(/is not a raft data directory$/);
    expect(existsSync(identity)).toBe(true);

    writeFileSync(join(directory, HARD_STATE_FILE), "");
    expect([(await run()).code, existsSync(identity)]).toEqual([0, false]);
    createNodeDirectory(directory, { cluster: "g4", id: 7 });
    expect([(await run()).code, existsSync(identity)]).toEqual([0, false]);
  });

  it("warns once that wiping several members can delete the whole cluster", async () => {
    const root = temporaryDirectory("wipe");
    for (const id of [1, 2, 3]) {
      const node = { cluster: "g4", id, ...BOOTSTRAPPED_FIELDS };
      createNodeDirectory(join(root, "raft", "g4", String(id)), node);
    }
    const messages: string[] = [];
    const machine = fakeHost({ environment: { XDG_STATE_HOME: root } });
    const context = fakeCommandContext(machine, ["wipe", "all"], messages, "no");
    await runCommand(wipeCommand, { _: ["all"], cluster: "g4" }, context);
    expect(messages.filter((message) => message.includes("the whole cluster"))).toHaveLength(1);
  });

  it("deletes nothing if another cluster has data outside the default location", async () => {
    const root = temporaryDirectory("wipe");
    const machine = fakeHost({ environment: { XDG_STATE_HOME: root } });
    const member = { cluster: "shop", id: 1, ...BOOTSTRAPPED_FIELDS };
    const shop = createNodeDirectory(join(root, "raft", "shop", "1"), member);
    const trial = createNodeDirectory(join(root, "trial"), { cluster: "trial", id: 1 });
    recordCustomDirectory(machine, trial);
    const context = fakeCommandContext(machine, ["wipe", "all", "--yes"], []);
    const { error } = await outcomeOf(runCommand(wipeCommand, { _: ["all"], yes: true }, context));
    expect(error).toContain("./raft wipe all --yes --cluster trial --data-dir");
    expect(existsSync(join(shop, "identity"))).toBe(true);
  });

  it("lists the possible wipe commands if the arguments match several nodes", () => {
    const location = {
      directory: "",
      origin: "user",
      dataDir: null,
      identity: null,
      state: "stopped" as const,
      holder: null,
    } as const;
    const node = (cluster: string, id: number) => ({ cluster, id, ...location });
    const labNodes = [node("lab", 1), node("lab", 2)];
    const choice = (
      cluster: string | null,
      nodes = labNodes,
      selection: "all" | 1 | null = null,
    ) => {
      const context = fakeCommandContext(fakeHost(), ["wipe"], []);
      return () => chooseNodes(nodes, cluster, selection, false, context);
    };
    const labCommands =
      "one of these commands:\n    ./raft wipe 1 --cluster lab\n    ./raft wipe 2 --cluster lab\n    ./raft wipe all --cluster lab";
    expect(choice("lab")).toThrow(labCommands);
    expect(choice("lab", [...labNodes, node("raft", 1)])).toThrow(labCommands);
    expect(choice(null, [node("raft", 1), node("raft", 2)])).toThrow(
      "one of these commands:\n    ./raft wipe 1 --cluster raft\n    ./raft wipe 2 --cluster raft\n    ./raft wipe all --cluster raft",
    );
    const twoClusters = [node("raft", 1), node("g4", 1)];
    for (const selection of [1, "all"] as const)
      expect(choice(null, twoClusters, selection)).toThrow(
        "more than one cluster has nodes on this machine\nChoose one with --cluster g4 or --cluster raft.",
      );
    expect(choice("lab", [...labNodes, ...twoClusters], "all")()).toEqual(labNodes);
  });

  it("requires --yes if there is no terminal for the confirmation prompt", async () => {
    const { error, dataExists } = await wipe(null);
    expect(error).toContain("To proceed without a prompt:\n    ./raft wipe 7 --cluster g4 --yes");
    expect(dataExists).toBe(true);
  });
});
