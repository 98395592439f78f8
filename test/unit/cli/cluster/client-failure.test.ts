/** Tests the diagnosis that a command or a program gets if no node responds. */

import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { statusCommand } from "../../../../src/cli/commands/status.ts";
import { diagnoseUnreachable } from "../../../../src/client/status/diagnosis.ts";
import { unreachableJson } from "../../../../src/client/json.ts";
import type { DiscoveredCluster, UnreachableDetails } from "../../../../src/client/types.ts";
import { commandMessageContext } from "../../../../src/diagnostics/message-context.ts";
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
    expect(text).toContain("Node 2 is on this machine, but not running.\nStart it again");
    expect(text).not.toMatch(/node 4/i);
    const alone = await statusError(homeWith([{ id: 4 }]));
    expect(alone).not.toContain("but not running");
    expect(alone).toContain("no cluster yet, see './raft help getting-started'");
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
    auth: "none",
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

  const format = (changes: Partial<UnreachableDetails>, local: [] | null = []): string =>
    diagnoseUnreachable(
      { ...details, ...changes },
      commandMessageContext("raft", suggestions),
      local,
    ).message;

  it("says how to start a cluster, but not with a chosen name or key", () => {
    expect(format({}, null)).toMatch(
      /start one in another terminal:\n +\.\/raft up --local 3 --cluster local$/,
    );
    const demo = { ...other, cluster: "local" };
    expect(format({ discovered: [demo] }, null)).toMatch(/choose a name[^]* --cluster NAME$/);
    expect(format({ cluster: "g4" }, null)).not.toContain("raft up");
    expect(format({ auth: "key" })).not.toContain("raft up");
  });

  it("lists at most three discovered clusters", () => {
    const discovered = ["a", "b", "c", "d", "e"].map((cluster) => ({ ...other, cluster }));
    expect(format({ discovered })).toContain(`"c", and 2 more. To use one, add --cluster NAME.`);
  });

  it("suggests only a longer timeout if discovery had no time, as a flag or as an option", () => {
    expect(format({ seconds: 0.005 })).toMatch(/too short\nTo wait longer, add --timeout 2s\.$/);
    expect(format({ seconds: 0.005 }, null)).toContain("the option timeoutMs");
  });
});
