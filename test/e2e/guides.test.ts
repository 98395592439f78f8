/** Runs the procedures of the user guides against the executable, with all nodes on one machine. */

import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { GUIDE_NAMES } from "../../src/cli/help/guides.ts";
import { commandsOf, readDocument, sectionOf } from "../support/guides.ts";
import {
  startCluster,
  type ProcessFixture,
  createFixture,
} from "../support/e2e/cluster-fixture.ts";

/** Runs the commands of one section, confirms every prompt, and returns the standard output. */
async function follow(made: ProcessFixture, guide: string, title: string): Promise<string> {
  const commands = commandsOf(sectionOf(readDocument(`src/docs/${guide}.md`), title));
  expect(commands).not.toEqual([]);
  let output = "";
  for (const command of commands) {
    const [name = ""] = command;
    const places: Record<string, string> = {
      "/mnt/nas/raft": join(made.directory, "backup"),
      DIR: made.dataDirOf(2),
    };
    const args = command.map((word) => places[word] ?? word);
    // The node runs as a child of the test, so that it cannot outlive the test.
    if (name === "up") await made.start(args.filter((word) => word !== "-d")).waitForLine(STARTED);
    else if (name === "status") output += await made.runUntil(args, 0);
    else
      output += await made.mustRun(["wipe", "recover"].includes(name) ? [...args, "--yes"] : args);
  }
  return output;
}

/** The output that shows that a node has started and the user can continue with the next step. */
const STARTED = /ready|members (add|replace)/i;

describe("raft help", () => {
  it("prints every guide without escape codes if the output is a pipe", async () => {
    const manual = await createFixture({ env: { NO_COLOR: "" } }).mustRun(["help", "--all"]);
    expect(manual).not.toContain("\u001b");
    for (const name of GUIDE_NAMES) {
      const title = /^# (.*)/.exec(readDocument(`src/docs/${name}.md`))?.[1];
      expect(manual).toContain(`\n${title}\n===`);
    }
  });
});

describe("the getting-started guide", () => {
  it("has working steps for crashing the leader and retrying a write", async () => {
    const made = await startCluster(3);
    const crash = await follow(made, "getting-started", "Crash the leader");
    expect(crash).toMatch(/no-op[^]*no-op.*\n\d+ +after the crash/);
    const retry = await follow(made, "getting-started", "Retry a write");
    expect(retry.match(/^\d+ +paid$/gm)).toHaveLength(1);
  });
});

describe("the operations guide", () => {
  const operate = (made: ProcessFixture, title: string) => follow(made, "operations", title);
  const members = async (made: ProcessFixture): Promise<number[]> => {
    const list = JSON.parse(await made.mustRun(["members", "list", "--json"]));
    return (list as { members: { id: number }[] }).members.map(({ id }) => id);
  };

  it("has working steps for adding, removing and replacing a machine", async () => {
    const made = await startCluster(3);
    await operate(made, "Add a machine");
    expect(await members(made)).toEqual([1, 2, 3, 4]);
    await operate(made, "Remove a machine");
    await made.node(3).stop();
    await made.mustRun(["wipe", "3", "--yes"]);
    await operate(made, "Replace a machine");
    expect(await members(made)).toEqual([1, 2, 3]);
  });

  it("has working steps for restoring a backup and recovering from a surviving node", async () => {
    const made = await startCluster(3);
    await made.mustRun(["send", "in the backup"]);
    await made.mustRun(["backup", join(made.directory, "backup")]);
    await made.mustRun(["stop", "all"]);
    for (const id of ["1", "3"]) await made.mustRun(["wipe", id, "--yes"]);
    await operate(made, "Restore a backup");
    await operate(made, "Add the other nodes");
    await made.mustRun(["send", "after the restore"]);
    await made.node(2).kill();
    await made.mustRun(["wipe", "2", "--yes"]);
    await made.runUntil(["status", "--check"], 4);
    await operate(made, "Recover from a surviving node");
    expect(await made.mustRun(["log", "--raw"])).toBe("in the backup\nafter the restore\n");
  });

  it("has working steps for testing a backup under another cluster name", async () => {
    const made = await startCluster(1);
    await made.mustRun(["send", "in the backup"]);
    await made.mustRun(["backup", join(made.directory, "backup")]);
    expect(await operate(made, "Test a backup")).toMatch(/^\d+ +in the backup$/m);
  });
});
