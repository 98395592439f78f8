/** Tests that nodes under the default name ask before they bootstrap with another account. */
import { describe, expect, it, onTestFinished } from "vitest";
import { freePorts } from "../bench/free-ports.ts";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";
import type { ProcessFixture } from "../support/e2e/process-fixture.ts";
import { Screen } from "../support/e2e/screen.ts";

const CTRL_Z = "\u001a";
const QUESTION = /Form a cluster with [^?]*\? \[y\/N\]/g;

const createUnnamed = (): ProcessFixture => createFixture({ env: { RAFT_CLUSTER: "" } });

/** Runs a command line as `user` in a terminal. `$RAFT` is the executable. */
function openTerminal(fixture: ProcessFixture, user: string, line: string) {
  const screen = new Screen(fixture, line, { env: { USER: user, RAFT: fixture.executable } });
  onTestFinished(() => screen.kill());
  const waitFor = (pattern: RegExp) =>
    until(
      () => `${pattern} in: ${screen.text}`,
      () => screen.text.search(pattern) >= 0,
    );
  const type = (keys: string): void => void screen.child.terminal!.write(keys);
  return { screen, waitFor, type };
}

/** Waits until `raft status`, without its line breaks, matches a pattern. */
async function waitForStatus(fixture: ProcessFixture, pattern: RegExp): Promise<void> {
  let text = "";
  await until(
    () => `${pattern} in: ${text}`,
    async () => pattern.test((text = (await fixture.run(["status"])).stdout.replace(/\s+/g, " "))),
  );
}

describe.skipIf(process.platform === "win32")("a node without a name, a key or peers", () => {
  it("bootstraps with other accounts only when every user has said yes to the list", async () => {
    const fixture = createUnnamed();
    const ana = openTerminal(fixture, "ana", 'exec "$RAFT" up --id 1');
    await ana.waitFor(/waiting for nodes 2 and 3/);
    // Neither a whole line nor a part of one may count as the answer to a later question.
    ana.type("y\ny\ny");
    const ben = openTerminal(fixture, "ben", 'exec "$RAFT" up --id 2');
    const cy = openTerminal(fixture, "cy", 'exec "$RAFT" up --id 3');
    await ana.waitFor(/Form a cluster with node 2 \(ben@\S+\) and node 3 \(cy@\S+\)\?/);
    await ana.waitFor(/to confirm the initial members.*\[y\/N\] $/);
    await waitForStatus(fixture, /users of node 1 \(ana@\S+\), node 2 \S+ and node 3 \S+ to conf/);
    for (const { waitFor, type } of [ben, cy]) {
      await waitFor(QUESTION);
      type("y\n");
      await waitFor(/Confirmed\./);
    }
    await waitForStatus(fixture, /the user of node 1 \(ana@\S+\) to confirm/);
    for (const answer of ["\n", "n\n", "yesterday\n"]) {
      ana.screen.clear();
      ana.type(answer);
      await ana.waitFor(/If those nodes are not your group's.*--cluster NAME.*\[y\/N\] $/);
    }
    for (const { screen } of [ben, cy]) expect(screen.text).not.toMatch(/earlier run|bootstrapped/);
    ana.type("Y\n");
    for (const { waitFor } of [ana, ben, cy]) await waitFor(/it tolerates the failure.*ready:/);
  });

  it("waits without a terminal, and leaves its peer free to bootstrap with another node", async () => {
    const fixture = createUnnamed();
    const ana = openTerminal(fixture, "ana", 'exec "$RAFT" up --id 1 --size 2');
    const dan = fixture.start(["up", "--id", "2", "--size", "2", "--data-dir", "dan"], {
      env: { USER: "dan", XDG_STATE_HOME: `${fixture.directory}/dan` },
      stdin: "y\n",
    });
    await ana.waitFor(QUESTION);
    ana.type("y\n");
    await dan.waitForLine(/WARN +\[bootstrap\.cannot_ask\] node 2 cannot ask .* node 1 \(ana@/);
    await dan.waitForLine(/--cluster NAME/);
    await ana.waitFor(/waiting for the user of node 2 \(dan@\S+\) to confirm/);
    await waitForStatus(fixture, /node 2 cannot ask its user/);
    await dan.stop();
    await fixture.start(["up", "--id", "2", "--size", "2"], { env: { USER: "ANA" } }).ready();
  });

  it("reports in the output of -d that it cannot ask", async () => {
    const fixture = createUnnamed();
    await fixture.up(1, "--size", "2").waitForLine(/waiting for node 2/);
    const dan = openTerminal(fixture, "dan", '"$RAFT" up --id 2 --size 2 -d');
    try {
      await dan.screen.closed;
      expect(dan.screen.text).toMatch(/node 2 cannot ask.*--cluster NAME/);
    } finally {
      await fixture.mustRun(["stop", "2"]);
    }
  });

  it("keeps running as a background job, and asks whenever it is in the foreground", async () => {
    const fixture = createUnnamed();
    fixture.start(["up", "--id", "1", "--size", "2", "--cluster", "raft"]);
    const dan = openTerminal(fixture, "dan", "exec bash --norc -i");
    dan.type('"$RAFT" up --id 2 --size 2 & echo "job $!."\n');
    await dan.waitFor(/job \d+\./);
    const pid = Number(/job (\d+)\./.exec(dan.screen.text)![1]);
    onTestFinished(() => void process.kill(pid, "SIGKILL"));
    const expectRunningInBackground = async (): Promise<void> => {
      await waitForStatus(fixture, /node 2 cannot ask/);
      dan.type("jobs\n");
      await dan.waitFor(/Running/);
      expect(dan.screen.text).not.toMatch(QUESTION);
    };
    await dan.waitFor(/node 2 cannot ask/);
    await expectRunningInBackground();
    dan.type("fg\n");
    await dan.waitFor(/user of node 2 \S+ to confirm.*\[y\/N\] $/);
    dan.type(CTRL_Z);
    await dan.waitFor(/Stopped/);
    dan.screen.clear();
    dan.type("bg\n");
    await expectRunningInBackground();
    dan.type("fg\n");
    await dan.waitFor(QUESTION);
    dan.type("yes\n");
    await dan.waitFor(/ready:/);
  });
});

describe("a node beside another account's node", () => {
  it.each(["a name", "a key", "peers"])("does not ask if it has %s", async (kind) => {
    const fixture = createUnnamed();
    const [port] = await freePorts(1);
    const flags = {
      "a name": ["--cluster", "raft"],
      "a key": ["--key-file", "raft.key"],
      peers: ["--peers", `127.0.0.1:${port}`],
    }[kind]!;
    if (kind === "a key") await fixture.mustRun(["key", "new", ...flags]);
    fixture.up(1, "--size", "2", "--port", `${port}`, ...flags);
    fixture.start(["up", "--id", "2", "--size", "2", ...flags], { env: { USER: "dan" } });
    await fixture.ready();
    expect(fixture.formatNodeOutput()).not.toContain("cannot ask");
  });
});

describe.skipIf(process.platform === "win32")("an empty node beside a cluster of ana", () => {
  const warning = (id: number): string =>
    `Node ${id} \\(dan@\\S+\\) runs under another account.*--cluster NAME`;

  async function startCluster(size: number, RAFT_CLUSTER = ""): Promise<ProcessFixture> {
    const fixture = createFixture({ env: { RAFT_CLUSTER, USER: "ana" } });
    for (let id = 1; id <= size; id++) fixture.up(id, "--size", `${size}`);
    await fixture.ready();
    return fixture;
  }

  /** Starts a node with a home directory of its own. */
  function startAs(fixture: ProcessFixture, USER: string, id: number, ...flags: string[]) {
    const XDG_STATE_HOME = `${fixture.directory}/${USER}-${id}`;
    return fixture.start(["up", "--id", `${id}`, ...flags], { env: { USER, XDG_STATE_HOME } });
  }

  it("joins without a warning or a question if it has her account", async () => {
    const fixture = await startCluster(3);
    await fixture.node(3).kill();
    for (const [action, id] of [
      ["replace", 3],
      ["add", 4],
    ] as const) {
      const node = startAs(fixture, "ANA", id);
      await node.waitForLine(new RegExp(`members ${action} ${id}`));
      expect(node.lines.join() + (await fixture.run(["status"])).stdout).not.toContain("account");
      await fixture.mustRun(["members", action, `${id}`]);
    }
  });

  it("joins without a question if the cluster has a name", async () => {
    const fixture = await startCluster(1, "anas-group");
    await startAs(fixture, "dan", 4).waitForLine(/members add 4/);
    await fixture.mustRun(["members", "add", "4"]);
  });

  it("is awaited by members add, which asks once a node of another account has answered", async () => {
    const fixture = await startCluster(1);
    const missing = await fixture.run(["members", "add", "4", "--timeout", "1s"]);
    expect([missing.code, missing.stderr]).toEqual([4, expect.stringContaining("not connected")]);
    const adding = fixture.run(["members", "add", "4", "5", "--timeout", "30s"]);
    await startAs(fixture, "ana", 4).ready();
    startAs(fixture, "dan", 5);
    const { code, stderr } = await adding;
    expect(stderr).toMatch(new RegExp(`Added node 4.*${warning(5)}.* --yes`, "s"));
    expect(code).toBe(2);
    await waitForStatus(fixture, new RegExp(`${warning(5)}.*members add 5`));
    await fixture.mustRun(["members", "add", "5", "--yes"]);
    // The account is now a member's.
    await startAs(fixture, "dan", 6).waitForLine(/members add 6/);
    await fixture.mustRun(["members", "add", "6"]);
  });

  it("replaces a member only after a warning and a yes if it has another account", async () => {
    const fixture = await startCluster(3);
    const third = fixture.node(3);
    const duplicate = startAs(fixture, "dan", 3);
    await duplicate.exited;
    expect(duplicate.lines.join(" ")).toMatch(new RegExp(`${warning(3)}.*an --id`));
    await third.waitForLine(new RegExp(warning(3)));
    await third.kill();
    const dan = startAs(fixture, "dan", 3);
    await dan.waitForLine(/members replace 3/);
    const advice = new RegExp(`${warning(3)}.*members replace 3`);
    expect(dan.lines.join(" ")).toMatch(advice);
    await waitForStatus(fixture, advice);
    for (const [answer, result] of [
      ["n", /has not joined.*exit 4/],
      ["y", /Replaced node 3.*exit 0/],
    ] as const) {
      const ana = openTerminal(
        fixture,
        "ana",
        '"$RAFT" members replace 3 --cluster raft; echo "exit $?"',
      );
      await ana.waitFor(/Make node 3 \(dan@\S+\) a member.*\[y\/N\]/);
      ana.type(`${answer}\n`);
      await ana.waitFor(result);
    }
  });

  it("is named before the advice to delete her data if it has another account", async () => {
    const fixture = await startCluster(2);
    await fixture.node(2).stop();
    const dan = startAs(fixture, "dan", 2, "--size", "2");
    const advice = new RegExp(`${warning(2)}.*permanently delete`);
    for (const node of [fixture.node(1), dan]) {
      await node.waitForLine(/permanently delete/);
      expect(node.lines.join(" ")).toMatch(advice);
    }
    await waitForStatus(fixture, advice);
  });
});
