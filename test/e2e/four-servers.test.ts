/** Follows the printed advice as a student would, with four or five servers on a LAN. */

import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";
import { withoutLogPrefix } from "../support/e2e/process-fixture.ts";

type Lab = [LanHost, LanHost, LanHost, LanHost, ...LanHost[]];

const createLab = (count = 4) => createLan(count) as Lab;

/** Waits until a machine's node prints a line that matches `last`, and returns its output. */
async function outputUntil(machine: LanHost, last: RegExp): Promise<string> {
  const node = machine.node(machine.id);
  await node.waitForLine(last);
  return node.lines.map(withoutLogPrefix).join("\n");
}

/** Returns the arguments of each command that follows the sentence that matches `sentence`. */
function commandsAfter(text: string, sentence: RegExp): string[][] {
  const lines = text.split("\n");
  const start = lines.findLastIndex((line) => sentence.test(line)) + 1;
  expect(start, `no line matches ${sentence} in:\n${text}`).toBeGreaterThan(0);
  const commands = [...lines.slice(start), ""].map((line) => /^ {4,}\S*raft (.*)/.exec(line)?.[1]);
  return commands.slice(0, commands.indexOf(undefined)).map((command) => command!.split(" "));
}

async function expectAllVoters(machines: Lab): Promise<void> {
  await Promise.all(machines.map((machine) => machine.ready()));
  await machines[3].waitUntilHealthy();
  const { length } = machines;
  expect(await machines[3].mustRun(["status"])).toContain(`${length} of ${length} voters`);
}

describe.skipIf(noLanReason !== null)("more than three servers", () => {
  it("form one cluster if node 4 starts first, without --size", async () => {
    const machines = createLab();
    machines[3].up(4);
    const output = await outputUntil(machines[3], /members add 4/);
    const [add] = commandsAfter(output, /start nodes 1, 2 and 3.* machine of node 1, 2 or 3:/);
    await Promise.all(machines.slice(0, 3).map((machine) => machine.up(machine.id).ready()));
    await machines[0].mustRun(add!);
    await expectAllVoters(machines);
  });

  it("are told one command that adds nodes 4 and 5, and where to run it", async () => {
    const machines = createLab(5);
    for (const machine of machines) machine.up(machine.id);
    // The status does not wait for non-members, so it can lack node 5 at first.
    const status = await machines[3].runUntil(["status"], /Nodes 4 and 5 are not members/);
    const [add] = commandsAfter(status, /To add them, run this on the machine of node 1, 2.* or/);
    await expectFailure(machines[3], add!, 8, /only from a machine that runs one of its members/);
    await machines[1].mustRun(add!);
    await expectAllVoters(machines);
  });

  it("tell node 4 to restart if it alone lacks --size 4", async () => {
    const machines = createLab();
    for (const machine of machines.slice(0, 3)) machine.up(machine.id, "--size", "4");
    const remedy = /restart node 4 with --size 4/;
    await machines[3].up(4).waitForLine(remedy);
    expect(await machines[0].mustRun(["status"])).toMatch(remedy);
    await machines[3].node(4).stop();
    machines[3].up(4, "--size", "4");
    await expectAllVoters(machines);
  });

  it("are told what to use instead of --id 0 and --host", async () => {
    const [machine] = createLab(1);
    await expectFailure(machine, ["up", "--id", "0"], 2, /give this one --id N.*--size N/);
    for (const option of ["--host", "--bind", "--ip", "--address", "--addr"])
      await expectFailure(machine, ["up", "--id", "1", option, "0.0.0.0"], 2, "'--listen HOST'");
    await expectFailure(machine, ["status", "--ip", "10.77.0.1"], 2, "Did you mean '--peers'?");
    await expectFailure(machine, ["http", "80", "--host", "0.0.0.0"], 2, "'http 0.0.0.0:8080'");
    await machine.up(1, "--size", "1", "--listen", "0.0.0.0").ready();
  });

  it.each(["getting-started", "http"])(
    "serve /status to another machine as %s.md says",
    async (guide) => {
      const text = readFileSync(new URL(`../../src/docs/${guide}.md`, import.meta.url), "utf8");
      const [, up, url] = /raft (up .*?) +#.*\n *curl (\S+\/status)/.exec(text)!;
      const [server, other] = createLab(2);
      await server.start(up!.split(" ")).waitForLine(/serving the log at/);
      const args = ["-sS", url!.replace("10.0.0.7", server.address)];
      expect(JSON.parse(await other.mustRun(args, { program: "curl" }))).toMatchObject({ id: 1 });
    },
  );
});
