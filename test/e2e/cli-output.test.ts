/**
 * Compares the output of `raft up`, `raft status` and `raft send` on real processes with the
 * expected text. Times, durations, addresses and names are replaced with placeholders first.
 */
import { describe, expect, it } from "vitest";
import { PARTITION_CAVEAT } from "../../src/diagnostics/format.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import {
  startCluster,
  type RunningProcess,
  until,
  type ProcessFixture,
  createFixture,
} from "../support/e2e/cluster-fixture.ts";
import { normalizeOutput, normalizeLines } from "../support/e2e/normalize-output.ts";

/**
 * Waits until the normalized output of a process contains the expected lines in the given order.
 * Other lines may appear between them.
 */
async function expectLines(
  running: RunningProcess,
  fixture: ProcessFixture,
  expected: readonly (string | RegExp)[],
): Promise<void> {
  let from = 0;
  for (const pattern of expected) {
    const printedLines = () => normalizeLines(running.lines, fixture);
    const matches = (line: string) =>
      typeof pattern === "string" ? line === pattern : pattern.test(line);
    const next = () =>
      printedLines().findIndex((line, i) => i >= from && matches(line)) + 1 || null;
    from = await until(
      () => `${String(pattern)}, in this order, in:\n${printedLines().join("\n")}`,
      next,
    );
  }
}

const HEADER = "ID ROLE TERM LAST COMMIT LAG CONTACT RTT FSYNC VERSION ADDRESS HOST";

/**
 * Runs `raft status` until its output matches `verdict`, and returns the normalized lines. Asserts
 * that no table row is wider than 110 columns.
 */
async function waitForStatus(fixture: ProcessFixture, verdict: RegExp): Promise<string[]> {
  const text = await fixture.runUntil(["status"], verdict);
  const lines = text.trimEnd().split("\n");
  for (const line of lines.slice(0, lines.indexOf("")))
    expect(line.length).toBeLessThanOrEqual(110);
  return lines.map((line) => normalizeOutput(line, fixture));
}

describe("the output of raft up", () => {
  it("reports each step of a bootstrap, from waiting for the other nodes to being ready", async () => {
    const fixture = createFixture();
    const firstNode = fixture.up(1);
    await expectLines(firstNode, fixture, [
      /^starting node 1 of cluster "raft" on A\.B\.C\.D:P \(raft \d+\.\d+\.\d+\)$/,
      "Data directory: ~/state/raft/raft/1 (new)",
      "No cluster key: anyone on this machine can read, write or falsify the data.",
      "waiting for nodes 2 and 3 to start",
      /^Start each on another machine or in another terminal, /,
    ]);
    fixture.up(2);
    await expectLines(firstNode, fixture, [
      "connected to node 2 (ana@HOST, A.B.C.D)",
      "waiting for node 3 to start",
      "no response from node 3 for 10 s",
      /^Restart node 1 with --peers /,
    ]);
    fixture.up(3);
    await expectLines(firstNode, fixture, [
      "connected to node 3 (ana@HOST, A.B.C.D)",
      `bootstrapped cluster "raft" (CLUSTERID) with nodes 1, 2 and 3; it tolerates the failure of any one node`,
      /^node \d is the leader in term \d+( \(elected by nodes \d and \d\))?$/,
      "ready: this node accepts requests (press Ctrl-C to stop it)",
      "Try it in another terminal:",
      './raft send "hello"',
      "./raft status",
    ]);
    // Check that no message is repeated. Compare only first lines, which start in lowercase,
    // because different messages may share their other lines. A busy machine can delay the node
    // several times.
    const lines = firstNode.lines.filter(
      (line) => !/\[(node\.paused|leader\.timeout_changed)\]/.test(line),
    );
    const printedLines = normalizeLines(lines, fixture).filter((line) => /^[a-z]/.test(line));
    expect(new Set(printedLines).size, `a message is repeated:\n${printedLines.join("\n")}`).toBe(
      printedLines.length,
    );
  });

  it("shows the number of stored entries and the unreachable nodes after a restart", async () => {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "-q", "-"], { stdin: "entry\n".repeat(42) });
    await Promise.all(fixture.nodes.map((node) => node.kill()));
    await expectLines(fixture.up(1), fixture, [
      // The count includes internal entries, such as the no-op at the start of each term.
      /^Data directory: ~\/state\/raft\/raft\/1 \(4[2-5] entries, cluster created D Mon HH:MM, last used D Mon HH:MM\)$/,
      "this node has no leader and cannot reach a quorum (2 of 3 voters are needed; nodes 2 and 3 are unreachable)",
      PARTITION_CAVEAT,
      /^Start nodes 2 and 3 again/,
    ]);
  });

  it("reports when a node fails or returns, when a new leader is elected, and when the quorum is lost", async () => {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "one"]);
    const { id: leader, term } = await fixture.leader();
    const [, failingId = 0] = await fixture.roles();
    const unreachableLines = (id: number) => [
      `node ${id} has not responded since HH:MM:SS`,
      "2 of 3 voters are reachable, which is the minimum for a quorum.",
      new RegExp(`^Start node ${id} again`),
    ];
    await fixture.node(failingId).kill();
    await expectLines(fixture.node(leader), fixture, unreachableLines(failingId));
    await fixture.mustRun(["send", "-q", "-"], { stdin: "while away\n".repeat(20) });
    fixture.restart(failingId);
    await expectLines(fixture.node(leader), fixture, [
      `node ${failingId} is reachable again and has caught up (3 of 3 voters are reachable)`,
    ]);
    await fixture.node(leader).kill();
    const next = await fixture.leader(term);
    const newLeader = fixture.node(next.id);
    await expectLines(newLeader, fixture, [
      `the leader, node ${leader}, has not responded for T; trying to elect a new leader`,
      /^node \d is the leader in term \d+ \(elected by nodes \d and \d\)$/,
      ...unreachableLines(leader),
    ]);
    const other = fixture.ids.find((id) => id !== leader && id !== next.id) ?? 0;
    await fixture.node(other).kill();
    await expectLines(newLeader, fixture, [
      /^this node is no longer the leader: no response from .* cannot reach a quorum \(1 of 3 voters reachable\)$/,
      "No acknowledged entry is lost.",
      /^this node has no leader and cannot reach a quorum \(2 of 3 voters are needed; nodes \d and \d are unreachable\)$/,
      PARTITION_CAVEAT,
      /^Start nodes \d and \d again/,
    ]);
    const sendArgs = ["send", "nowhere", "--timeout", "2s"];
    const notAppended = normalizeOutput(
      await expectFailure(fixture, sendArgs, 4, /not appended/),
      fixture,
    );
    expect(notAppended).toMatch(
      /^error: the entry was not appended: no leader is reachable from this machine\n It is safe to retry\.\n/,
    );
    expect(notAppended).toMatch(/^ Nodes \d and \d /m);
  });
});

describe("the output of raft status", () => {
  it("shows whether the cluster is unreachable, not bootstrapped, healthy, degraded or leaderless", async () => {
    const fixture = createFixture();
    const unreachable = await expectFailure(
      fixture,
      ["status"],
      3,
      /start one in another terminal:\n {6}\S+ up --local 3/,
    );
    expect(normalizeOutput(unreachable, fixture)).toMatch(
      /^error: cannot reach cluster "raft": no node responded within T\n It is safe to retry\.\n/,
    );

    for (const id of [1, 2]) fixture.up(id);
    const bootstrapping = await waitForStatus(fixture, /Waiting for node 3/);
    const waiting = /^\d waiting - - - - (-|T) (-|T) (-|T) \d+\.\d+\.\d+ A\.B\.C\.D:P HOST$/;
    expect(bootstrapping).toEqual([
      HEADER,
      expect.stringMatching(waiting),
      expect.stringMatching(waiting),
      "3 undiscovered - - - - - - - - - -",
      "",
      'not bootstrapped: cluster "raft" is waiting for its initial members',
      "Authentication: none.",
      "",
      "Waiting for node 3 to start.",
      expect.stringMatching(/^Start it on another machine .* --id 3\. .* --peers /),
    ]);
    const check = async () => (await fixture.run(["status", "--check"])).code;
    expect(await check()).toBe(4);

    fixture.up(3);
    await fixture.ready();
    const healthy = await waitForStatus(fixture, /healthy:/);
    const [leader, failingId = 0, survivingId = 0] = await fixture.roles();
    expect(healthy[0]).toBe(HEADER);
    expect(healthy[leader]).toMatch(
      /^\d leader \d+ \d+ \d+ - - - T \d+\.\d+\.\d+ A\.B\.C\.D:P HOST$/,
    );
    for (const id of [failingId, survivingId])
      expect(healthy[id]).toMatch(
        /^\d follower \d+ \d+ \d+ \d+ T (T|-) T \d+\.\d+\.\d+ A\.B\.C\.D:P HOST$/,
      );
    const leaderLine = expect.stringMatching(
      `^Leader: node ${leader}, elected (T|\\d+ s) ago. Authentication: none.$`,
    );
    expect(healthy.slice(5)).toEqual([
      'healthy: cluster "raft" has 3 of 3 voters available and can tolerate 1 failure',
      leaderLine,
    ]);
    expect(await check()).toBe(0);

    const unreachableAdvice = (nodes: string) => [
      "",
      expect.stringMatching(RegExp(`^${nodes} ha(s|ve) not responded since HH:MM:SS.$`, "i")),
      expect.stringMatching(`^Start ${nodes} again on HOST, with the command that you used before`),
      "If that fails, see './raft help troubleshooting a-node-does-not-respond'.",
    ];
    await fixture.node(failingId).kill();
    const degraded = await waitForStatus(fixture, /degraded:/);
    expect(degraded[failingId]).toMatch(
      /^\d unreachable \d+ \d+ \d+ \d+ T - - - A\.B\.C\.D:P HOST$/,
    );
    expect(degraded.slice(5)).toEqual([
      'degraded: cluster "raft" has 2 of 3 voters available and cannot tolerate a failure',
      leaderLine,
      ...unreachableAdvice(`node ${failingId}`),
    ]);
    expect(await check()).toBe(6);

    await fixture.node(leader).kill();
    const leaderless = await waitForStatus(fixture, /no leader:.*1 of 3/);
    expect(leaderless[survivingId]).toMatch(
      /^\d (pre-candidate|candidate|follower) \d+ \d+ \d+ - (-|T) (-|T) T \d+\.\d+\.\d+ A\.B\.C\.D:P HOST$/,
    );
    expect(leaderless.slice(5)).toEqual([
      'no leader: cluster "raft" has 1 of 3 voters available from here, but needs 2',
      "The reachable nodes cannot accept writes, but no acknowledged entry is lost.",
      PARTITION_CAVEAT,
      ...unreachableAdvice(`nodes ${[leader, failingId].toSorted((a, b) => a - b).join(" and ")}`),
    ]);
    expect(await check()).toBe(4);
  });
});

describe("the output of raft send", () => {
  it("shows the index of each entry, and says so if a retried entry was already committed", async () => {
    const fixture = await startCluster(3);
    const send = async (...args: string[]) =>
      normalizeOutput((await fixture.mustRun(["send", ...args])).replaceAll("\n", "|"), fixture);
    const resultPattern = "term \\d+, committed in T, stored on nodes \\d(, \\d)? and \\d";
    const first = await send("Nova entrada de log");
    expect(first).toMatch(new RegExp(`^\\d+ ${resultPattern}\\|$`));
    const index = Number.parseInt(first, 10);
    expect(await send("Nova", "entrada")).toMatch(
      new RegExp(
        `^${index + 1} ${resultPattern} "Nova"\\|${index + 2} ${resultPattern} "entrada"\\|$`,
      ),
    );
    await send("--request-id", "9f2c81d0", "once");
    expect(await send("--request-id", "9f2c81d0", "once")).toMatch(
      new RegExp(`^${index + 3} term \\d+, already committed by an earlier attempt\\|$`),
    );
    const many = await fixture.run(["send", "-q", "-"], { stdin: "x\n".repeat(1000) });
    expect(many).toMatchObject({ code: 0, stdout: "" });
    expect(normalizeOutput(many.stderr, fixture)).toBe(
      `Appended 1000 entries at indexes ${index + 4} to ${index + 1003} in T.`,
    );
  });
});
