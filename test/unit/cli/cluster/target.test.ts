/** Tests which options a suggested command needs to refer to the same cluster and data. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { ArgumentReader } from "../../../../src/cli/args/argument-reader.ts";
import { earlySuggestions, readTarget } from "../../../../src/cli/cluster/target.ts";
import { formatKeyFile } from "../../../../src/network/transport/key-file.ts";
import { generateKey, toClientKey } from "../../../../src/network/transport/key.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

describe("readTarget", () => {
  const machine = fakeHost({ environment: { XDG_STATE_HOME: "/nowhere" } });
  it.each([
    ["the default cluster", {}, [], "raft"],
    ["the cluster that the user specified", { cluster: "raft" }, ["g4"], "raft"],
    ["the cluster of the running nodes", {}, ["g4"], "g4"],
    ["the cluster of --local", {}, ["local"], "local"],
  ])("names %s in suggested commands", (_, args, running, cluster) => {
    const reader = new ArgumentReader(args, {});
    const { suggestions } = readTarget(reader, fakeCommandContext(machine, [], []), running);
    expect(suggestions.command("status")).toBe(`./raft status --cluster ${cluster}`);
  });

  it("repeats --key-file in suggested commands", () => {
    const path = join(temporaryDirectory("key"), "client.key");
    const key = toClientKey(generateKey("lab", (count) => new Uint8Array(count).fill(1)));
    writeFileSync(path, formatKeyFile(key), { mode: 0o600 });
    const reader = new ArgumentReader({ "key-file": path }, {});
    const { suggestions } = readTarget(reader, fakeCommandContext(machine, [], []), []);
    expect(suggestions.command("status")).toBe(`./raft status --cluster lab --key-file ${path}`);
  });
});

describe("earlySuggestions", () => {
  it.each([
    [["g4"], "g4"],
    [["g4", "g5"], "NAME"],
  ])("names the cluster among %j despite an invalid command line", (running, cluster) => {
    const reader = new ArgumentReader({}, {});
    reader.problems.push("the entry is empty");
    const context = fakeCommandContext(fakeHost(), [], []);
    expect(earlySuggestions(reader, context, running).cluster).toBe(cluster);
  });
});
