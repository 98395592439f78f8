/** Tests the behavior of `raft up` under sudo. */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { upCommand } from "../../../../src/cli/commands/up.ts";
import { findNodesOfBothUsers } from "../../../../src/cli/host/local-nodes.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
import { runCommand } from "../../../support/cli/run-command.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

describe("raft up with sudo", () => {
  const root = temporaryDirectory("sudo", afterAll);

  const machine = fakeHost({
    environment: { SUDO_USER: "ana", RAFT_LOOPBACK: "1" },
    homeDirectory: (user = "root") => join(root, user),
    workingDirectory: root,
  });
  const home = join(root, "ana", ".local", "state", "raft");
  const userDirectory = createNodeDirectory(join(home, "g4", "2"), { cluster: "g4", id: 2 });

  it("finds a node of the invoking user that has another ID", () => {
    expect(findNodesOfBothUsers(machine)).toMatchObject([{ id: 2, dataDir: userDirectory }]);
  });

  it.each([
    ["--id", "2"],
    ["--local", "3"],
  ])(
    "refuses to start a node as root if the node's data belongs to the invoking user (%s %s)",
    async (flag, value) => {
      const argv = ["up", flag, value, "--cluster", "g4"];
      const context = { ...fakeCommandContext(machine, argv, []), signal: AbortSignal.abort() };
      const started = runCommand(upCommand, { [flag.slice(2)]: value, cluster: "g4" }, context);
      await expect(started).rejects.toMatchObject({
        exitCode: 8,
        message:
          `cannot start node 2 of cluster "g4" with sudo, because its data belongs to user ana\n` +
          `The data is in ${userDirectory}. With sudo, the node would start with an empty data directory. ` +
          `Run it as ana, without sudo:\n    ./raft up ${flag} ${value} --cluster g4`,
      });
      expect(existsSync(join(root, "root"))).toBe(false);
    },
  );
});
