/** Tests which options a suggested command needs to refer to the same cluster and data. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { ArgumentReader } from "../../../../src/cli/args/argument-reader.ts";
import { readTarget } from "../../../../src/cli/cluster/target.ts";
import { formatKeyFile } from "../../../../src/network/transport/key-file.ts";
import { generateKey, toClientKey } from "../../../../src/network/transport/key.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

describe("readTarget", () => {
  const machine = fakeHost({ environment: { XDG_STATE_HOME: "/nowhere" } });
  it.each([
    ["omits --cluster from suggested commands for the default cluster", {}, [], ""],
    [
      "includes --cluster in suggested commands if the user specified it",
      { cluster: "raft" },
      ["g4"],
      " --cluster raft",
    ],
    [
      "includes --cluster in suggested commands if the cluster was inferred from the running nodes",
      {},
      ["g4"],
      " --cluster g4",
    ],
    [
      "omits --cluster from suggested commands for a cluster started with --local",
      {},
      ["local"],
      "",
    ],
    [
      "includes --cluster in suggested commands for a --local cluster with a custom data directory",
      { "data-dir": "d" },
      ["local"],
      " --cluster local",
    ],
  ])("%s", (_, args, running, flag) => {
    const reader = new ArgumentReader(args, {});
    const { suggestions } = readTarget(reader, fakeCommandContext(machine, [], []), running);
    expect(suggestions.command("status")).toBe(`./raft status${flag}`);
  });

  it("repeats --key-file in suggested commands", () => {
    const path = join(temporaryDirectory("key"), "client.key");
    const key = toClientKey(generateKey("lab", (count) => new Uint8Array(count).fill(1)));
    writeFileSync(path, formatKeyFile(key), { mode: 0o600 });
    const reader = new ArgumentReader({ "key-file": path }, {});
    const { suggestions } = readTarget(reader, fakeCommandContext(machine, [], []), []);
    expect(suggestions.command("status")).toBe(`./raft status --key-file ${path}`);
  });
});
