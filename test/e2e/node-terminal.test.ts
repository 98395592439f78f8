/** Tests what a student sees in the terminal of a node: the steps of Raft, and little else. */
import { rmSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { createFixture, startCluster, until } from "../support/e2e/cluster-fixture.ts";
import { bootstrapLan, createLan, noLanReason } from "../support/e2e/lan-fixture.ts";
import { runInTerminal } from "../support/e2e/terminal.ts";

/** A message that only a busy machine causes, with its further lines. */
const DELAY_MESSAGE = /^\S+ {2}.*(unresponsive for|the election timeout from).*\n( .*\n)*/gm;

/** Waits for all `patterns`, and asserts that the output fits a terminal of 80 x 24. */
async function expectOneScreen(
  terminal: ReturnType<typeof runInTerminal>,
  ...patterns: readonly RegExp[]
): Promise<void> {
  const text = () => terminal.text().replaceAll("\r", "");
  await until(
    () => `${patterns.join(" and ")} in:\n${text()}`,
    () => patterns.every((pattern) => pattern.test(text().replace(/\s+/g, " "))),
  );
  const rows =
    text()
      .replace(DELAY_MESSAGE, "")
      .match(/.{1,80}/g) ?? [];
  expect(rows.length, rows.join("\n")).toBeLessThanOrEqual(23);
}

describe.skipIf(process.platform === "win32")("the terminal of a node", () => {
  it("names an uncommitted entry that a new leader overwrites", async () => {
    const fixture = createFixture();
    // With this timeout, node 1 remains the leader for long enough to append without a quorum.
    for (const id of [1, 2]) fixture.up(id, "--election-timeout", "60s");
    fixture.up(3);
    await fixture.ready();
    await fixture.mustRun(["transfer-leader", "1"]);
    await fixture.mustRun(["send", "kept"]);
    for (const id of [2, 3]) await fixture.node(id).kill();
    await fixture.run(["send", "lost", "--timeout", "2s"]);
    await fixture.node(1).kill();
    await Promise.all([2, 3].map((id) => fixture.up(id).ready()));
    await expectOneScreen(
      runInTerminal(fixture, ["up", "--id", "1"]),
      /node 1 deleted entry (\d+), which conflicted with the leader \(Raft §5\.3\) The leader's entry \1 of term \d+ overwrites this node's entry of term \d+\./,
      /ready:/,
    );
  });

  it("shows the start of a local cluster on one screen", async () => {
    await expectOneScreen(runInTerminal(createFixture(), ["up", "--local", "3"]), /ready:/);
  });

  it("shows a partial wipe on one screen, on the old node and on the wiped nodes", async () => {
    const fixture = await startCluster(3);
    await Promise.all(fixture.nodes.map((node) => node.kill()));
    for (const id of [1, 2]) rmSync(fixture.dataDirOf(id), { recursive: true });
    const start = (id: number) => runInTerminal(fixture, ["up", "--id", String(id)]);
    const [first, second, old] = [start(1), start(2), start(3)];
    await expectOneScreen(old, /but nodes 1 and 2 have none/, /cannot reach a quorum/);
    for (const wiped of [first, second])
      await expectOneScreen(wiped, /but nodes 1 and 2 have none/);
  });

  it.skipIf(noLanReason !== null)("shows a pulled cable on one screen", async () => {
    const { leader: machine } = await bootstrapLan(createLan(3));
    await machine.node(machine.id).kill();
    machine.setLinkUp(false);
    const terminal = runInTerminal(machine, ["up", "--id", String(machine.id)]);
    await expectOneScreen(terminal, /no network connection/, /cannot reach a quorum/);
    expect(terminal.text()).not.toMatch(/start (it|node|them)/i);
  });
});
