/** Tests the declaration of a command. The type check verifies each `@ts-expect-error`. */

import { describe, expect, it } from "vitest";
import { ArgumentReader } from "../../../src/cli/args/argument-reader.ts";
import { booleanFlag, pickFlags, valueFlag } from "../../../src/cli/args/options.ts";
import { readSpecifiedCluster } from "../../../src/cli/cluster/target.ts";
import { defineRaftCommand } from "../../../src/cli/command.ts";
import { fakeCommandContext, fakeHost } from "../../support/cli/fake-command-context.ts";
import { parseLine, runCommand } from "../../support/cli/run-command.ts";

const SYNTAX = {
  name: "greet",
  positionals: { usage: "", min: 0, max: 0 },
  examples: [],
  exitCodes: [],
};

describe("defineRaftCommand", () => {
  it("lets a command and its helpers read only the options that it declares", async () => {
    const values: unknown[] = [];
    const command = defineRaftCommand({
      ...SYNTAX,
      args: {
        name: valueFlag("NAME", "Name to greet", "none"),
        loud: booleanFlag("Shout", "l"),
        ...pickFlags("cluster"),
      },
      // @ts-expect-error The help cannot describe an undeclared option.
      commonOptions: ["json"],
      // @ts-expect-error Neither can the help of a subcommand.
      subcommands: [{ usage: "all", summary: "Greet all users", options: ["json"] }],
      async run(args, context) {
        values.push(args.text("name"), args.isEnabled("loud"), args.text("cluster"));
        // @ts-expect-error Other commands share --json, but this one does not declare it.
        values.push(args.isEnabled("json"));
        // @ts-expect-error The helper also reads --key-file.
        values.push(readSpecifiedCluster(args, context));
        return 0;
      },
    });
    const line = await parseLine(command, ["--name", "Ada", "-l", "--cluster", "lab"]);
    if (line.type !== "ok") throw new Error(JSON.stringify(line));
    await runCommand(command, line.args, fakeCommandContext(fakeHost(), [], []));
    expect(values).toEqual(["Ada", true, "lab", false, "lab"]);
  });
});

describe("ArgumentReader.including", () => {
  it("adds only the named options, and takes their values from the environment", () => {
    const reader = new ArgumentReader<"json">({}, { RAFT_LOG_LEVEL: "warn" });
    const extended = reader.including("log-level");
    expect(extended.text("log-level")).toBe("warn");
    // @ts-expect-error The option is neither declared nor included.
    expect(extended.text("log-format")).toBe(null);
  });
});
