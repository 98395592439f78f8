/** Runs the procedures of the user guides against the executable, with all nodes on one machine. */

import { rmSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { GUIDE_NAMES } from "../../src/main/help/guides.ts";
import { commandsOf, partsOf, raftCommandsIn, readDocument, sectionOf } from "../support/guides.ts";
import {
  startCluster,
  type ProcessFixture,
  createFixture,
} from "../support/e2e/cluster-fixture.ts";
import { splitLogs } from "../support/e2e/two-logs.ts";

/** Runs the commands of one section, confirms every prompt, and returns the standard output. */
function runSection(fixture: ProcessFixture, guide: string, title: string): Promise<string> {
  return runCommands(fixture, commandsOf(sectionOf(readDocument(`src/docs/${guide}.md`), title)));
}

async function runCommands(fixture: ProcessFixture, commands: string[][]): Promise<string> {
  expect(commands).not.toEqual([]);
  let output = "";
  for (const command of commands) {
    const [name = ""] = command;
    const substitutions: Record<string, string> = {
      "/mnt/nas/raft": join(fixture.directory, "backup"),
      ...Object.fromEntries(
        [1, 2, 3].map((id) => [`old-node-${id}`, join(fixture.directory, `old-node-${id}`)]),
      ),
    };
    const args = command.map((arg) => substitutions[arg] ?? arg);
    // The node runs as a child of the test, so that it cannot outlive the test.
    if (name === "up") await fixture.start(args.filter((arg) => arg !== "-d")).waitForLine(STARTED);
    else if (name === "status") output += await fixture.runUntil(args, 0);
    else
      output += await fixture.mustRun(
        ["wipe", "recover"].includes(name) ? [...args, "--yes"] : args,
      );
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

  it("prints one section with its subsections, given its name or its title", async () => {
    const fixture = createFixture();
    const text = await fixture.mustRun(["help", "operations", "membership"]);
    expect(text.match(/^.*(?=\n[-=~]+$)/gm)).toEqual([
      "Membership",
      "Add a machine",
      "Remove a machine",
      "Replace a machine",
    ]);
    expect(text).toContain("help operations remove-a-service`");
    expect(text).toContain(await fixture.mustRun(["help", "operations", "Add", "a", "machine"]));
  });

  it.each([
    ["locks", ["service.ts", "main.ts", "election.py", "each-entry.sh"]],
    ["kv", ["update-nginx.sh"]],
  ])(
    "prints the example programs of the guide %s, so that they can be copied",
    async (guide, names) => {
      const text = await createFixture().mustRun(["help", guide, "example-files"]);
      for (const name of names)
        expect(text.replace(/^ {4}/gm, "")).toContain(readDocument(`src/docs/examples/${name}`));
    },
  );

  it("has the details that --help leaves out", async () => {
    const fixture = createFixture();
    const details = /--mtu BYTES[^]*RAFT_MTU[^]*\nExit codes:/;
    expect(await fixture.mustRun(["up", "--help"])).not.toMatch(details);
    expect(await fixture.mustRun(["help", "up"])).toMatch(details);
    const manual = await fixture.mustRun(["help", "--all"]);
    expect(manual).toMatch(/\n {2}RAFT_CLUSTER [^]*\n {2}130 {2}Interrupted by Ctrl-C\n$/);
  });

  it("prints a command and then the guide of the same name, unless a word selects one", async () => {
    const fixture = createFixture();
    const command = await fixture.mustRun(["help", "kv", "put"]);
    expect(command).toMatch(/^Usage: \S+ kv [^]*Interrupted by Ctrl-C\n$/);
    expect(await fixture.mustRun(["help", "kv"])).toContain(`${command}\n\nKey-value store\n===`);
    expect(await fixture.mustRun(["help", "kv", "failures"])).toMatch(/^Failures\n/);
    expect(await fixture.mustRun(["help", "lock"])).toMatch(/^Usage: \S+ lock [^]* help locks /);
  });

  it("leaves a subcommand's short help to --help", async () => {
    const help = await createFixture().mustRun(["kv", "--cluster", "list", "put", "--help"]);
    expect(help).toMatch(/^Usage: \S+ kv put \[options\] KEY VALUE\n/);
  });

  it("lists the sections of a guide if the requested one does not exist", async () => {
    const { code, stderr } = await createFixture().run(["help", "operations", "backup"]);
    expect(stderr).toMatch(/has no section "backup"[^]* help operations backups\n/);
    expect(code).toBe(2);
  });

  /** Runs `raft help` with words that are no topic, and returns the topics that it lists. */
  async function search(fixture: ProcessFixture, words: string): Promise<string[]> {
    const { code, stdout, stderr } = await fixture.run(["help", ...words.split(" ")]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    return [...stdout.matchAll(/^ {4,}\S+ help (.*)$/gm)].map(([, topic]) => topic!);
  }

  it("lists up to eight sections that mention a word, as commands that print them", async () => {
    const fixture = createFixture();
    const topics = await search(fixture, "firewall");
    expect(topics).toHaveLength(8);
    for (const topic of topics)
      expect(await fixture.mustRun(["help", ...topic.split(" ")]), topic).toMatch(/firewall/i);
  });

  it("lists the recipes for a cron job first, for the shell and for JavaScript", async () => {
    expect((await search(createFixture(), "cron")).slice(0, 2)).toEqual([
      "locks run-a-job-at-most-once",
      "locks run-a-scheduled-job-in-javascript",
    ]);
  });

  it.each([
    ["firewall", "getting-started firewalls-and-networks-without-multicast"],
    ["leader-election", "locks leader-election"],
    ["SSH", "ui over-ssh"],
    ["machine replace", "operations replace-a-machine"],
  ])("lists the most relevant section first for %s", async (words, topic) => {
    expect((await search(createFixture(), words))[0]).toBe(topic);
  });

  it.each(["firewall banana", "(*"])("fails if no section mentions %s", async (words) => {
    const { code, stderr } = await createFixture().run(["help", ...words.split(" ")]);
    expect(stderr).toMatch(/^error: there is no command or guide named/);
    expect(code).toBe(2);
  });
});

describe("the operations guide", () => {
  const runOperation = (fixture: ProcessFixture, title: string) =>
    runSection(fixture, "operations", title);
  const memberIds = async (fixture: ProcessFixture): Promise<number[]> => {
    const list = JSON.parse(await fixture.mustRun(["members", "list", "--json"]));
    return (list as { members: { id: number }[] }).members.map(({ id }) => id);
  };

  it("has working steps for adding, removing and replacing a machine", async () => {
    const fixture = await startCluster(3);
    await runOperation(fixture, "Add a machine");
    expect(await memberIds(fixture)).toEqual([1, 2, 3, 4]);
    await runOperation(fixture, "Remove a machine");
    await fixture.node(3).stop();
    await fixture.mustRun(["wipe", "3", "--save-old", "old-node-3", "--yes"]);
    await runOperation(fixture, "Replace a machine");
    expect(await memberIds(fixture)).toEqual([1, 2, 3]);
  });

  it("has working steps for restoring a backup and recovering from a surviving node", async () => {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "in the backup"]);
    await fixture.mustRun(["backup", join(fixture.directory, "backup")]);
    await runOperation(fixture, "Restore a backup");
    await runOperation(fixture, "Add the other nodes");
    await fixture.mustRun(["send", "after the restore"]);
    expect(await memberIds(fixture)).toEqual([1, 2, 3]);
    for (const id of [2, 3]) await fixture.node(id).kill();
    await fixture.runUntil(["status", "--check"], 4);
    await runOperation(fixture, "Recover from a surviving node");
    expect(await fixture.mustRun(["log", "--raw"])).toBe("in the backup\nafter the restore\n");
  });

  it("has steps for testing a backup that show its data while the cluster is down", async () => {
    const fixture = await startCluster(1);
    await fixture.mustRun(["send", "in the backup"]);
    await fixture.mustRun(["kv", "put", "db/password", "secret", "--timeout", "20s"]);
    await fixture.mustRun(["backup", join(fixture.directory, "backup")]);
    await fixture.node(1).stop();
    const output = await runOperation(fixture, "Test a backup");
    expect(output).toMatch(/ has 1 key .*\ndb\/password\n *\d+ +in the backup\n$/);
    expect(fixture.nodes).toHaveLength(1);
  });
});

describe("the section 'Two logs differ' of the troubleshooting guide", () => {
  const section = sectionOf(readDocument("src/docs/troubleshooting.md"), "Two logs differ");
  const [saveAndCompare = [], keepCluster = [], keepSaved = []] = partsOf(section).codeBlocks.map(
    ({ lines }) => lines,
  );

  /** Rolls back nodes 2 and 3, so that node 1 has the only copy of an entry and a key. */
  async function startWithTwoLogs(): Promise<ProcessFixture> {
    const fixture = await startCluster(3);
    await splitLogs(fixture);
    return fixture;
  }

  /** Runs the first block of the section, and returns the output of its comparisons. */
  async function saveAndCompareLogs(fixture: ProcessFixture): Promise<string> {
    const prelude = `raft() { "${fixture.executable}" "$@"; }; cd "${fixture.directory}"`;
    const env = { RAFT_TIMEOUT: "20s" };
    let output = "";
    for (const line of saveAndCompare)
      if (line.startsWith("raft ")) await runCommands(fixture, raftCommandsIn(line));
      else
        output += (await fixture.run(["-c", `${prelude}; ${line}`], { program: "bash", env }))
          .stdout;
    return output;
  }

  const readData = async (fixture: ProcessFixture): Promise<string> =>
    (await fixture.mustRun(["log", "--raw"])) +
    (await fixture.mustRun(["kv", "list", "--keys-only"]));

  it("follows a warning, shows what differs, and goes on with the cluster's log", async () => {
    const fixture = await startWithTwoLogs();
    const warning = /ode 1 does not vote: .* may be the only copy .* a restart can delete them/;
    const status = await fixture.runUntil(["status"], warning);
    expect(status).toMatch(/raft wipe 1 .*--save-old old-node-1'.* two-logs-differ'/);
    await fixture.node(1).waitForLine(warning);
    await fixture.node((await fixture.leader()).id).waitForLine(warning);
    const differences = (await saveAndCompareLogs(fixture)).match(/^[<>] .*/gm);
    expect(differences?.map((line) => line.replace(/ +\d+ +/, " "))).toEqual([
      "< lost",
      "> later",
      "< lost-key\tyes",
      "> later-key\tyes",
    ]);

    await runCommands(fixture, keepCluster.flatMap(raftCommandsIn));
    await fixture.waitUntilHealthy();
    expect(await readData(fixture)).toBe("shared\nlater\nlater-key\nshared-key\n");
  });

  it("points to a recovery that works if the other voters are no quorum", async () => {
    expect(section).toMatch(/no quorum[^]*operations\.md#recover-from-a-surviving-node/);
    const fixture = await startWithTwoLogs();
    await fixture.runUntil(["status"], /Node 1 does not vote/);
    await fixture.node(3).kill();
    rmSync(fixture.dataDirOf(3), { recursive: true });
    const saving = saveAndCompare.filter((line) => line.startsWith("raft "));
    await runCommands(fixture, saving.flatMap(raftCommandsIn));
    await fixture.mustRun(["stop", "2"]);
    const kept = await fixture.mustRun(["log", "--raw", "--offline", fixture.dataDirOf(2)]);
    expect(kept).toBe("shared\nlater\n");
    await fixture.mustRun(["recover", "--yes"]);
    await fixture.restart(2).ready();
    expect(await readData(fixture)).toBe("shared\nlater\nlater-key\nshared-key\n");
  });

  it("has working steps for going on with the saved log", async () => {
    const fixture = await startWithTwoLogs();
    await fixture.runUntil(["status"], /Node 1 does not vote/);
    await saveAndCompareLogs(fixture);
    await fixture.mustRun(["stop", "2", "3"]);
    await runCommands(fixture, keepSaved.flatMap(raftCommandsIn));
    await runSection(fixture, "operations", "Add the other nodes");
    await fixture.runUntil(["status"], /^healthy: .* 3 of 3 voters/m);
    expect(await readData(fixture)).toBe("shared\nlost\nlost-key\nshared-key\n");
    const old = join(fixture.directory, "old-node-2");
    expect(await fixture.mustRun(["log", "--raw", "--offline", old])).toBe("shared\nlater\n");
  });
});
