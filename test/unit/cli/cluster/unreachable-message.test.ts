/**
 * Tests the message that a command prints if no node responds. The message lists what the client
 * tried, which other clusters it discovered, which nodes are on this machine, and what to do next.
 */

import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { formatUnreachable } from "../../../../src/cli/cluster/unreachable-message.ts";
import { statusCommand } from "../../../../src/cli/commands/status.ts";
import { unreachableJson } from "../../../../src/client/json.ts";
import type { DiscoveredCluster, UnreachableDetails } from "../../../../src/client/types.ts";
import { CommandSuggestions } from "../../../../src/diagnostics/command-suggestions.ts";
import type { Identity } from "../../../../src/storage/directory/identity-file.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
import { runCommand } from "../../../support/cli/run-command.ts";
import { suggestions } from "../../../support/cli/sample-data.ts";
import { BOOTSTRAPPED_FIELDS } from "../../../support/storage/log-fixture.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

/** Creates a state directory that contains the data directories of `nodes`, all in cluster g4. */
function homeWith(nodes: readonly (Partial<Identity> & { readonly id: number })[]): string {
  const home = temporaryDirectory("home");
  for (const node of nodes)
    createNodeDirectory(join(home, "raft", "g4", String(node.id)), { cluster: "g4", ...node });
  return home;
}

/**
 * Runs `raft status --cluster g4` with `home` as the state directory, and returns the error
 * message.
 */
async function statusError(home: string): Promise<string> {
  const environment = {
    XDG_STATE_HOME: home,
    RAFT_LOOPBACK: "1",
    RAFT_MULTICAST_PORT: "7998",
  };
  const machine = fakeHost({ environment, workingDirectory: join(home, "nowhere") });
  const context = fakeCommandContext(machine, ["status", "--cluster", "g4"], []);
  const args = { cluster: "g4", timeout: "1s" };
  const error: unknown = await runCommand(statusCommand, args, context).catch((thrown) => thrown);
  return error instanceof Error ? error.message : "";
}

describe("raft status with an unreachable cluster", () => {
  it("suggests starting a stopped local node only if that node is a cluster member", async () => {
    const text = await statusError(homeWith([{ id: 2, ...BOOTSTRAPPED_FIELDS }, { id: 4 }]));
    expect(text).toContain('Node 2 of cluster "g4" is on this machine, but is not running');
    expect(text).toContain(
      "To start this node, with the options that it had:\n    ./raft up --id 2 --cluster g4",
    );
    expect(text).not.toMatch(/node 4/i);
    const alone = await statusError(homeWith([{ id: 4 }]));
    expect(alone).not.toContain("is not running");
    expect(alone).toContain("start one:\n    ./raft up --id 1 --cluster g4");
  });
});

const other: DiscoveredCluster = {
  cluster: "raft",
  clusterId: null,
  auth: "none",
  keyDiffers: false,
  version: "same",
  leader: null,
  waitingFor: [],
  nodes: [],
};

describe('"cluster unreachable" message', () => {
  const details: UnreachableDetails = {
    cluster: "raft",
    interfaces: ["10.0.0.7", "127.0.0.1"],
    methods: ["multicast", "broadcast"],
    seconds: 2,
    hasNodeKey: true,
    discovered: [
      { ...other, cluster: "g4", leader: { id: 1, userHost: "bob@lab-21" } },
      { ...other, cluster: "g5", waitingFor: [3] },
    ],
    diagnostics: [],
  };

  it("lists the names of the other discovered clusters in JSON", () => {
    const discovered = ["g4", "g5"];
    expect(unreachableJson(details)).toEqual({
      error: "cluster unreachable",
      cluster: "raft",
      discovered,
    });
  });

  it("does not suggest starting a node if the user has only a client key", () => {
    const text = formatUnreachable({ ...details, hasNodeKey: false }, [], ["status"], suggestions);
    expect(text).toContain("specify the address of one");
    expect(text).not.toContain("raft up");
  });

  it("lists at most three discovered clusters, and refers to `raft clusters` for the rest", () => {
    const discovered = Array.from({ length: 9 }, () => details.discovered).flat();
    const text = formatUnreachable({ ...details, discovered }, [], ["status"], suggestions);
    expect(text).toContain(
      `"g4" (leader bob@lab-21), and 15 more (run './raft clusters' to list them)`,
    );
  });

  it("suggests retrying the command with --peers or a longer --timeout", () => {
    const format = (
      seconds: number,
      argv: readonly string[],
      commandSuggestions = suggestions,
    ): string => {
      return formatUnreachable({ ...details, seconds }, [], argv, commandSuggestions);
    };
    expect(format(2, ["send", "--if-last", "3", "new entry", "--cluster", "g9"])).toContain(
      ":\n    ./raft send --peers HOST ...",
    );
    const named = new CommandSuggestions("./raft", " --cluster g9");
    expect(format(0.005, ["members", "add", "4", "--timeout", "5ms"], named)).toContain(
      ":\n    ./raft members --timeout 2s --cluster g9 ...\nIf the cluster runs on other machines",
    );
  });
});
