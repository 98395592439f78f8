/** Tests that all client commands give the same advice for the same problem. */
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import {
  startCluster,
  until,
  type ProcessFixture,
  createFixture,
} from "../support/e2e/cluster-fixture.ts";

const COMMANDS = [
  ...[["status"], ["members"], ["leader"], ["log"], ["send", "x"], ["transfer-leader"]],
  ...[
    ["retention"],
    ["retention", "5GB", "--yes"],
    ["backup", "copy"],
    ["members", "remove", "3"],
    ["lock"],
  ],
];

/** Asserts that every command in `COMMANDS` prints `advice`, on stdout or stderr. */
async function expectAll(made: ProcessFixture, advice: RegExp, ...flags: string[]): Promise<void> {
  const said = await Promise.all(
    COMMANDS.map(async (words) => {
      const { stdout, stderr } = await made.run([...words, ...flags]);
      return `${words.join(" ")}: ${stdout}${stderr}`;
    }),
  );
  for (const text of said) expect(text).toMatch(advice);
}

/** Creates a key file with the given name, and returns the flag that selects it. */
async function newKey(made: ProcessFixture, name: string): Promise<string[]> {
  const flag = ["--key-file", join(made.directory, name)];
  await made.mustRun(["key", "new", "--cluster", made.cluster, ...flag]);
  return flag;
}

describe("the advice that client commands print", () => {
  it("explains how to start a node if none is running and the machine has no data", () =>
    expectAll(createFixture(), /start one:\n +\S+ up --id 1 /));

  it("lists the commands that restart the stopped nodes of this machine", async () => {
    const made = await startCluster(3);
    await Promise.all(made.nodes.map((node) => node.kill()));
    await expectAll(
      made,
      /each in its own terminal:\n.* up --id 1 .*\n.* up --id 2 .*\n.* up --id 3 /,
    );
  });

  it("explains how to resume a node that is suspended", async () => {
    const made = await startCluster(1);
    await made.node(1).pause();
    await expectAll(
      made,
      /Node 1 of cluster \S+ is suspended \(Ctrl-Z, PID \d+\)\.\s+To resume it, run "fg" in its terminal/,
    );
  });

  it("explains that the client's key differs from the cluster key or is missing", async () => {
    const made = createFixture();
    await made.bootstrap(1, ...(await newKey(made, "one")));
    const differs = /uses a different key for cluster .*\n.*use the same raft\.key file on /;
    await expectAll(made, differs, ...(await newKey(made, "two")));
    await expectAll(
      made,
      /requires a key .* no key was found on this machine.*\n +Copy raft\.key from /,
    );
  });

  it("suggests a new key to separate two unauthenticated clusters with the same name", async () => {
    const made = createFixture();
    const key = await newKey(made, "own");
    await made.up(1, "--size", "1").ready();
    const far = ["--data-dir", `${made.directory}/far/away`];
    await made.up(2, "--voters", "2", ...far, ...key).ready();
    await made.node(2).stop();
    const without = made.up(2, ...far);
    await without.waitForLine(/Stop all nodes of one of them\.$/);
    expect(await made.mustRun(["clusters"])).toMatch(/a key of its own.*\n +\S+ key new/);
    await made.mustRun(["stop", "2"]);
    await made.up(2, ...far, ...key).ready();
    for (const flags of [[], key]) await made.mustRun(["send", "x", ...flags]);
    await made.node(2).stop();
    await made.up(2, ...far).waitForLine(/two clusters are named/);
    expect((await made.run(["stop", "all"])).stderr).toBe("Stopped nodes 1 and 2.\n");
  });

  it("suggests a command that separates two clusters with the same name and the same key", async () => {
    const made = createFixture();
    const [shared, own] = [await newKey(made, "shared"), await newKey(made, "own")];
    const far = ["--data-dir", `${made.directory}/far/away`];
    await made.up(1, "--size", "1", ...shared).ready();
    await made.up(2, "--voters", "2", ...far, ...own).ready();
    await made.node(2).stop();
    await made.up(2, ...far, ...shared).waitForLine(/two clusters are named/);

    const [, command = ""] =
      /raft (key new.*)/.exec(await made.mustRun(["clusters", ...shared])) ?? [];
    expect(command).toMatch(/--key-file/);
    const separate = ["--key-file", (await made.mustRun(command.split(" "))).trim()];
    await made.node(2).stop();
    await made.up(2, ...far, ...separate).ready();
    for (const flags of [shared, separate]) await made.mustRun(["send", "x", ...flags]);
  });

  it("names the initial members that the bootstrap is waiting for", async () => {
    const made = createFixture();
    await made.up(1).waitForLine(/waiting for nodes 2 and 3/);
    await expectAll(made, /Waiting for nodes 2 and 3 to start\.\n.*\n.*\n +\S+ up --id 2 /);
  });

  it("shows the --size of each node if the nodes disagree on the initial members", async () => {
    const made = createFixture();
    const nodes = [made.up(1), made.up(2, "--size", "5")];
    const advice =
      /disagree on its initial members\.?\n +Node 1 uses --size 3\.\n +Node 2 uses --size 5\./;
    for (const node of nodes) await node.waitForLine(/disagree on its initial members/);
    await expectAll(made, advice);
  });

  it("explains how to restart the unreachable nodes after the quorum is lost", async () => {
    const made = await startCluster(3);
    for (const id of [2, 3]) await made.node(id).kill();
    await until(
      "the loss of the leader is detected",
      async () => (await made.run(["leader"])).code === 4,
    );
    await expectAll(made, /(\s*Node \d has not responded since \S+\n.*\n.* up --id \d.*\n){2}/);
  });

  it("reports a --peers host name that cannot be resolved", () =>
    expectAll(
      createFixture(),
      /annot resolve the --peers host "nosuchhost"/,
      "--peers",
      "nosuchhost",
    ));

  it("suggests a longer --timeout if the timeout was too short for any response", () =>
    expectAll(createFixture(), /To wait longer.*:\n +\S+ .*--timeout 2s/, "--timeout", "5ms"));
});
