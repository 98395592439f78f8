/** Tests that the `--help` of each command lists the fields that its `--json` output contains. */
import { describe, expect, it } from "vitest";
import { COMMAND_NAMES, loadCommand } from "../../src/cli/registry.ts";
import { startCluster } from "../support/e2e/cluster-fixture.ts";

/** The arguments with which each command prints JSON. `stop` is last because it stops the node. */
const TYPED: Readonly<Record<string, readonly string[]>> = {
  leader: ["--wait"],
  send: ["hello"],
  log: [],
  status: [],
  members: [],
  retention: [],
  trim: ["--before", "2"],
  backup: ["copy"],
  clusters: [],
  version: [],
  simulate: [],
  bench: ["--seconds", "0.3"],
  once: [],
  stop: ["1"],
};

/**
 * The commands that print the same fields as `raft once`. Only `raft once` is checked, because a
 * finished job has all of those fields.
 */
const LIKE_ONCE = ["lock", "consume"];

describe("--json output", () => {
  it("has exactly the fields that the command's --help lists", async () => {
    const made = await startCluster(1);
    const commands = await Promise.all(COMMAND_NAMES.map(loadCommand));
    const withJson = commands.flatMap((command) => (command?.args["json"] ? [command.name] : []));
    expect([...Object.keys(TYPED), ...LIKE_ONCE].toSorted()).toEqual(withJson.toSorted());
    await made.mustRun(["once", "a job", "--", "true"]);
    // A rejected `--if-last` reports the last index, which a program needs in order to retry.
    await made.mustRun(["send", "first"]);
    const refused = await made.run(["send", "--if-last", "0", "--json", "late"]);
    expect(refused.code).toBe(8);
    const { lastIndex } = JSON.parse(refused.stdout) as { lastIndex: number };
    await made.mustRun(["send", "--if-last", String(lastIndex), "in time"]);
    for (const [name, words] of Object.entries(TYPED)) {
      const [line = ""] = (await made.mustRun([name, "--json", ...words])).split("\n");
      const help = await made.mustRun([name, "--help"]);
      const [, wrapped = ""] = /\nJSON fields \(--json\):\n +(.*?)\n\n/s.exec(help) ?? [];
      const said = wrapped.replace(/\s+/g, " ");
      expect(`${name} ${said}`).toBe(`${name} ${shapeOf(JSON.parse(line))}`);
    }
  });
});

/** Formats the fields of a JSON value as `--help` lists them: `{id, nodes: [{id, role}]}`. */
function shapeOf(value: unknown): string {
  if (Array.isArray(value)) return `[${value.length === 0 ? "" : shapeOf(value[0])}]`;
  if (typeof value !== "object" || value === null) return "";
  const fields = Object.entries(value).map(([name, inner]) => {
    const shape = shapeOf(inner);
    return ["", "[]", "{}"].includes(shape) ? name : `${name}: ${shape}`;
  });
  return `{${fields.join(", ")}}`;
}
