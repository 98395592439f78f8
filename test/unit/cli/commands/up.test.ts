/** Tests the helpers of `raft up --detach`, and the behavior of `raft up` under sudo. */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { logTailLines, withoutDetach, upCommand } from "../../../../src/cli/commands/up.ts";
import { findNodesOfBothUsers } from "../../../../src/cli/host/local-nodes.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
import { runCommand } from "../../../support/cli/run-command.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

describe("logTailLines", () => {
  it("returns the last 30 lines of a node's output, with control characters escaped", () => {
    const log =
      Array.from({ length: 38 }, (_, index) => `line ${index}\n`).join("") + "\u001b[2J\n";
    const lines = logTailLines(new TextEncoder().encode(log));
    expect([lines.length, lines[0], lines.at(-1)]).toEqual([30, "line 9", "\\x1b[2J"]);
    expect(logTailLines(new Uint8Array())).toEqual([]);
  });

  it("keeps whole warnings, but only the first line of a few routine events", () => {
    const time = "2026-11-14T13:05:02.318Z";
    const kept = [
      `${time} WARN  [network.down] node 1 | no network`,
      `${time} WARN  [network.down] node 1 |   No restart is needed.`,
      `${time} INFO  [node.ready] ready`,
      JSON.stringify({ time, event: "process.failed", message: "failed" }),
    ];
    const omitted = [
      `${time} INFO  [node.ready]   To append an entry:`,
      `${time} INFO  [peer.connected] connected`,
      JSON.stringify({ time, event: "peer.connected", message: "connected" }),
    ];
    expect(logTailLines(Buffer.from([...kept, ...omitted].join("\n")))).toEqual(kept);
  });
});

describe("withoutDetach", () => {
  it("removes -d and --detach from the arguments for the background process", () => {
    expect(withoutDetach(["up", "--id", "1", "-d"])).toEqual(["up", "--id", "1"]);
    expect(withoutDetach(["up", "-vd", "--id=1", "--detach"])).toEqual(["up", "-v", "--id=1"]);
  });
});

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
