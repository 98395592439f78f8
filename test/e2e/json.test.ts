/** Tests that the help of each command lists the fields that its `--json` output contains. */
import { describe, expect, it } from "vitest";
import { COMMAND_NAMES, loadCommand } from "../../src/main/registry.ts";
import { startCluster } from "../support/e2e/cluster-fixture.ts";
import { startHolder } from "../support/e2e/lock-writer.ts";

/** The arguments with which each command prints JSON. `stop` is last because it stops the node. */
const ARGS_BY_COMMAND: Readonly<Record<string, readonly string[]>> = {
  leader: ["--wait"],
  send: ["hello"],
  log: [],
  status: [],
  members: [],
  retention: [],
  trim: ["--before", "2"],
  backup: ["copy"],
  verify: ["copy"],
  clusters: [],
  version: [],
  simulate: [],
  // This program exits without an answer, which gives a story of one step.
  test: ["--", "true"],
  bench: ["--seconds", "0.3", "--yes"],
  lock: [],
  kv: ["get", "color"],
  key: ["cert", "app", "--all-keys", "--key-file", "other.key"],
  ui: ["--no-open", "--port", "0"],
  stop: ["1"],
};

describe("--json output", () => {
  it("has exactly the fields that the command's help lists", async () => {
    const fixture = await startCluster(1);
    const commands = await Promise.all(COMMAND_NAMES.map(loadCommand));
    const withJson = commands.flatMap((command) => (command?.args["json"] ? [command.name] : []));
    expect(Object.keys(ARGS_BY_COMMAND).toSorted()).toEqual(withJson.toSorted());
    await startHolder(fixture, "a", "--ttl", "600s");
    // A rejected `--if-last` reports the last index, which a program needs in order to retry.
    await fixture.mustRun(["send", "first"]);
    const rejected = await fixture.run(["send", "--if-last", "0", "--json", "late"]);
    expect(rejected.code).toBe(8);
    const { lastIndex } = JSON.parse(rejected.stdout) as { lastIndex: number };
    await fixture.mustRun(["send", "--if-last", String(lastIndex), "in time"]);
    await fixture.mustRun(["kv", "put", "color", "blue", "--timeout", "20s"]);
    await fixture.mustRun(["backup", "first-backup"]);
    await fixture.mustRun(["key", "new", "--key-file", "other.key"]);
    for (const [name, args] of Object.entries(ARGS_BY_COMMAND)) {
      const command = [name, "--json", ...args];
      // `raft ui` keeps running after it has printed its result.
      const [line = ""] =
        name === "ui"
          ? await fixture.start(command).waitForLine(/^\{.*/)
          : (name === "test"
              ? (await fixture.run(command)).stdout
              : await fixture.mustRun(command)
            ).split("\n");
      const help = await fixture.mustRun(["help", name]);
      const [, wrapped = ""] = /\nJSON fields \(--json\):\n +(.*?)\n\n/s.exec(help) ?? [];
      const documented = wrapped.replace(/\s+/g, " ");
      expect(`${name} ${documented}`).toBe(`${name} ${formatShape(JSON.parse(line, omitInput))}`);
    }
  });
});

/** Empties the `input` of a story's step, whose fields the guide describes instead of the help. */
function omitInput(name: string, value: unknown): unknown {
  return name === "input" ? null : value;
}

/** Formats the fields of a JSON value as the help lists them: `{id, nodes: [{id, role}]}`. */
function formatShape(value: unknown): string {
  if (Array.isArray(value)) return `[${value.length === 0 ? "" : formatShape(value[0])}]`;
  if (typeof value !== "object" || value === null) return "";
  const fields = Object.entries(value).map(([name, inner]) => {
    const shape = formatShape(inner);
    return ["", "[]", "{}"].includes(shape) ? name : `${name}: ${shape}`;
  });
  return `{${fields.join(", ")}}`;
}
