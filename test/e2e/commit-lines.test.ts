/** Tests that nodes report committed entries on a terminal, and nowhere else. */
import { describe, expect, it } from "vitest";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";
import { runInTerminal } from "../support/e2e/terminal.ts";

type Fixture = ReturnType<typeof createFixture>;

/** Appends an entry, and returns the line that reports it. */
async function send(fixture: Fixture): Promise<string> {
  const { index } = JSON.parse(await fixture.mustRun(["send", "x", "--json", "--timeout", "60s"]));
  return `committed up to entry ${index}`;
}

function waitFor({ text }: ReturnType<typeof runInTerminal>, pattern: string): Promise<unknown> {
  return until(
    () => `${pattern} in:\n${text()}`,
    () => new RegExp(pattern).test(text()),
  );
}

describe.skipIf(process.platform === "win32")("the lines about committed entries", () => {
  it("appear on a terminal, also after catching up, but not in a pipe or in JSON", async () => {
    const fixture = createFixture();
    const piped = fixture.up(1);
    const json = runInTerminal(fixture, ["up", "--id", "2", "--log-format", "json"]);
    const node = runInTerminal(fixture, ["up", "--id", "3"]);
    await waitFor(node, "ready:");
    await waitFor(node, await send(fixture));

    await fixture.mustRun(["stop", "3"]);
    await node.child.exited;
    const missed = await send(fixture);
    await waitFor(runInTerminal(fixture, ["up", "--id", "3"]), missed);
    expect(piped.lines.join("\n") + json.text()).not.toContain("committed up to");
  });

  it("come from each node of --local, but only on a terminal", async () => {
    const [fixture, other] = [createFixture(), createFixture()];
    const piped = other.start(["up", "--local", "1"]);
    await piped.ready();
    await send(other);

    const nodes = runInTerminal(fixture, ["up", "--local", "3"]);
    await waitFor(nodes, "ready:");
    const line = await send(fixture);
    for (const id of [1, 2, 3]) await waitFor(nodes, `node ${id} \\| \\S+ +${line}`);
    expect(piped.lines.join("\n")).not.toContain("committed up to");
    nodes.child.kill("SIGINT");
    await nodes.child.exited;
  });
});
