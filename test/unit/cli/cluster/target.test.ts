/** Tests which options a suggested command needs to refer to the same cluster and data. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { ArgumentReader } from "../../../../src/cli/args/argument-reader.ts";
import { readTarget } from "../../../../src/cli/cluster/target.ts";
import { CommandSuggestions } from "../../../../src/diagnostics/command-suggestions.ts";
import { formatKeyFile } from "../../../../src/transport/key-file.ts";
import { generateKey, toClientKey } from "../../../../src/transport/key.ts";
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
    expect(suggestions.up(1)).toBe(`./raft up --id 1${flag}`);
    expect(suggestions.wipe(1)).toBe(`./raft wipe 1${flag}`);
  });

  it("suggests a client key for other commands, but not for starting a node", () => {
    const path = join(temporaryDirectory("key"), "client.key");
    const key = toClientKey(generateKey("lab", (count) => new Uint8Array(count).fill(1)));
    writeFileSync(path, formatKeyFile(key), { mode: 0o600 });
    const reader = new ArgumentReader({ "key-file": path }, {});
    const { suggestions } = readTarget(reader, fakeCommandContext(machine, [], []), []);
    expect(suggestions.command("status")).toBe(`./raft status --key-file ${path}`);
    expect(suggestions.up(1)).toBe("./raft up --id 1 --cluster lab");
  });
});

describe("CommandSuggestions.up (suggests a `raft up` command)", () => {
  const remoteNode = { id: 2, userHost: "lab-08", dataDir: null };
  const suggestions = new CommandSuggestions("./raft").with({
    directoryOf: (id) => (id === 1 ? "/home/ana/d1" : null),
    usesCustomDirectories: true,
  });
  it.each([
    ["omits --data-dir for a new node", suggestions.up(4), "./raft up --id 4"],
    [
      "omits --data-dir for a node whose data is in the default location",
      suggestions.up(remoteNode),
      "./raft up --id 2",
    ],
  ])("%s", (_, suggestion, text) => expect(suggestion).toBe(text));
});
