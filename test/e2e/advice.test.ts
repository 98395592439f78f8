/** The same cause gives the same advice, whichever command meets it. */
import { join } from "node:path";
import { expect, it } from "vitest";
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

/** Each command says this, on whatever stream. */
async function expectAll(made: ProcessFixture, advice: RegExp, ...flags: string[]): Promise<void> {
  const said = await Promise.all(
    COMMANDS.map(async (words) => {
      const { stdout, stderr } = await made.run([...words, ...flags]);
      return `${words.join(" ")}: ${stdout}${stderr}`;
    }),
  );
  for (const text of said) expect(text).toMatch(advice);
}

/** The flag for a new key of that name. */
async function newKey(made: ProcessFixture, name: string): Promise<string[]> {
  const flag = ["--key-file", join(made.directory, name)];
  await made.mustRun(["key", "new", "--cluster", made.cluster, ...flag]);
  return flag;
}

it("nothing runs, and nothing is here", () =>
  expectAll(createFixture(), /start one:\n +\S+ up --id 1 /));

it("a cluster of this machine has stopped", async () => {
  const made = await startCluster(3);
  await Promise.all(made.nodes.map((node) => node.kill()));
  await expectAll(
    made,
    /each in its own terminal:\n.* up --id 1 .*\n.* up --id 2 .*\n.* up --id 3 /,
  );
});

it("its node is suspended", async () => {
  const made = await startCluster(1);
  await made.node(1).pause();
  await expectAll(
    made,
    /Node 1 of cluster \S+ is suspended \(Ctrl-Z, PID \d+\)\.\s+To resume it, run "fg" in its terminal/,
  );
});

it("keys differ, or are missing", async () => {
  const made = createFixture();
  await made.bootstrap(1, ...(await newKey(made, "one")));
  const differs = /uses a different key for cluster .*\n.*use the same raft\.key file on /;
  await expectAll(made, differs, ...(await newKey(made, "two")));
  await expectAll(
    made,
    /requires a key .* no key was found on this machine.*\n +Copy raft\.key from /,
  );
});

it("two clusters have one name, and a key of its own parts them", async () => {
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

it("separates two clusters that have the same name and the same key", async () => {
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

it("founders are missing", async () => {
  const made = createFixture();
  await made.up(1).waitForLine(/waiting for nodes 2 and 3/);
  await expectAll(made, /Waiting for nodes 2 and 3 to start\.\n.*\n.*\n +\S+ up --id 2 /);
});

it("founders disagree", async () => {
  const made = createFixture();
  const nodes = [made.up(1), made.up(2, "--size", "5")];
  const advice =
    /disagree on its initial members\.?\n +Node 1 uses --size 3\.\n +Node 2 uses --size 5\./;
  for (const node of nodes) await node.waitForLine(/disagree on its initial members/);
  await expectAll(made, advice);
});

it("the majority is gone", async () => {
  const made = await startCluster(3);
  for (const id of [2, 3]) await made.node(id).kill();
  await until("it is noticed", async () => (await made.run(["leader"])).code === 4);
  await expectAll(made, /(\s*Node \d has not responded since \S+\n.*\n.* up --id \d.*\n){2}/);
});

it("a name has no address", () =>
  expectAll(
    createFixture(),
    /annot resolve the --peers host "nosuchhost"/,
    "--peers",
    "nosuchhost",
  ));

it("there was no time to answer", () =>
  expectAll(createFixture(), /To wait longer.*:\n +\S+ .*--timeout 2s/, "--timeout", "5ms"));
