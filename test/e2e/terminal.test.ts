/** Tests line wrapping, shortened values and control keys when raft runs on a terminal. */
import { describe, expect, it } from "vitest";
import { startCluster, until, createFixture } from "../support/e2e/cluster-fixture.ts";
import { Screen } from "../support/e2e/screen.ts";
import { runInTerminal } from "../support/e2e/terminal.ts";

const COLUMNS = 80;
const CTRL_C = "\u0003";
const CTRL_D = "\u0004";
const CTRL_S = "\u0013";
const CTRL_Q = "\u0011";

describe.skipIf(process.platform === "win32")("raft on a terminal", () => {
  it("wraps a long line between words so that it can still be copied as one line", async () => {
    const node = runInTerminal(createFixture(), ["up", "--id", "1"]);
    const line = await until(
      "the node suggests starting the others",
      () => /^.*Start each .*(?=\r?\n)/m.exec(node.text())?.[0],
    );
    const rows = line.trimEnd().match(new RegExp(`.{1,${COLUMNS}}`, "g")) ?? [];
    expect(rows.length).toBeGreaterThan(1);
    expect(rows.every((row) => /^ {2}\S/.test(row))).toBe(true);
    expect(rows.map((row) => row.trim()).join(" ")).toBe(line.trim().replace(/ +/g, " "));
  });

  it("shortens a large value in kv list and kv watch, but not in a pipe, JSON or kv get", async () => {
    const fixture = await startCluster(1);
    const [large, small] = ["é".repeat(10_000), "x".repeat(1_000)];
    await fixture.mustRun(["kv", "put", "k/large", large]);
    await fixture.mustRun(["kv", "put", "k/small", small]);
    const show = async (line: string): Promise<string> => {
      const screen = new Screen(fixture, `"$EXECUTABLE" kv ${line}`, {
        env: { EXECUTABLE: fixture.executable },
      });
      await screen.closed;
      return screen.text;
    };
    for (const line of ["list", "watch k/ --prefix --from 2 --count 2"]) {
      const text = await show(line);
      expect(text).toMatch(/k\/large é{59}… \(shortened from 20 kB; --json shows all\)/);
      expect(text).toContain(small);
      expect(await show(`${line} --json`)).toContain(large);
      expect(await show(`${line} | cat`)).toContain(large);
    }
    expect(await show("get k/large")).toContain(large);
  });

  it("changes nothing if a confirmation prompt gets Ctrl-C or Ctrl-D", async () => {
    const fixture = await startCluster(1);
    await fixture.mustRun(["send", "one", "two"]);
    const answerPrompt = async (key: string, args: readonly string[]): Promise<unknown> => {
      const { child, text, type } = runInTerminal(fixture, args);
      await until(`raft ${args.join(" ")} prompts`, () =>
        /(\[y\/N\]|cluster name \(\S+\):) $/.test(text()),
      );
      type(key);
      await child.exited;
      return child.signalCode ?? child.exitCode;
    };
    const cancelBothWays = (...args: string[]): Promise<unknown[]> =>
      Promise.all([answerPrompt(CTRL_C, args), answerPrompt(CTRL_D, args)]);
    expect(await cancelBothWays("trim", "--before", "3")).toEqual(["SIGINT", 4]);
    await fixture.node(1).stop();
    for (const outcomes of await Promise.all([
      cancelBothWays("recover"),
      cancelBothWays("wipe", "1"),
    ]))
      expect(outcomes).toEqual(["SIGINT", 4]);
    await fixture.up(1).ready();
    expect(await fixture.mustRun(["log", "--raw"])).toBe("one\ntwo\n");
  });

  it("keeps a node working while Ctrl-S blocks its output, and prints that output after Ctrl-Q", async () => {
    const fixture = createFixture();
    const { child, text, type } = runInTerminal(fixture, ["up", "--id", "1", "--size", "1"]);
    type(CTRL_S);
    await fixture.mustRun(["send", "x", "--timeout", "20s"]);
    expect(text()).toBe("");
    type(CTRL_Q);
    await until("the blocked output is printed", () =>
      /bootstrapped cluster[^]*ready:/.test(text()),
    );
    type(CTRL_S);
    await fixture.mustRun(["stop", "1"]);
    expect(await child.exited).toBe(0);
  });

  it("shuts down the nodes of raft up --local on SIGTERM, even while Ctrl-S blocks the output", async () => {
    const fixture = createFixture();
    const { child, type } = runInTerminal(fixture, ["up", "--local", "3"]);
    type(CTRL_S);
    await fixture.mustRun(["send", "x", "--timeout", "20s"]);
    child.kill("SIGTERM");
    expect(await child.exited).toBe(0);
  });
});
