/** Performs the steps of the state machine tutorial, and compares their output with the guide. */

import { expect, onTestFinished } from "vitest";
import { createFixture } from "../e2e/cluster-fixture.ts";
import type { RunningProcess } from "../e2e/running-process.ts";
import { partsOf } from "../guides.ts";
import { outputOf, type ProjectFixture, type Runtime } from "./project-fixture.ts";

/** One line that the reader types, with the output that the guide shows for it. */
interface Step {
  /** `$` for a shell, or the name in the prompt of a running bank. */
  readonly prompt: string;
  readonly words: readonly string[];
  /** The lines of output. A final `...` stands for any number of further lines. */
  readonly documented: readonly string[];
}

const FOLDER = "tutorial";
/** A number in the guide with at least this many digits is variable: it differs between runs. */
const VARIABLE_DIGITS = 4;

/** A reader of the tutorial, with a project, a machine and any number of terminals. */
export class TutorialFixture {
  // A reader sets no cluster name, so the commands and programs must work without one.
  readonly #machine = createFixture({ env: { RAFT_CLUSTER: "" } });
  readonly #project: ProjectFixture;
  readonly #steps: Step[];
  /** The running banks, by prompt. */
  readonly #banks = new Map<string, RunningProcess>();
  /** The real value of each variable number of the guide that has occurred so far. */
  readonly #values = new Map<string, string>();

  /** Saves the guide's programs in a folder of `project`. */
  constructor(project: ProjectFixture, guide: string) {
    const { codeBlocks } = partsOf(guide);
    this.#project = project;
    this.#steps = codeBlocks
      .filter(({ language }) => language === "console")
      .flatMap(({ lines }) => parseSteps(lines));
    project.copy("src/docs/examples", FOLDER);
  }

  /** Performs all steps, and checks that every program has exited by itself. */
  async run(): Promise<void> {
    expect(this.#steps).not.toEqual([]);
    for (let step; (step = this.#steps.shift());) this.#compare(step, await this.#perform(step));
    expect([...this.#banks.keys()]).toEqual([]);
  }

  /** Performs one step, and returns its output. */
  async #perform({ prompt, words }: Step): Promise<string> {
    if (prompt !== "$") return this.#type(prompt, words.join(" "));
    const [command, ...args] = words.map((word) => this.#values.get(word) ?? word);
    if (command === "raft") return args[0] === "up" ? this.#up(args) : this.#raft(args);
    const [file, ...rest] = args;
    const { env } = this.#machine;
    const program = this.#project.start(command as Runtime, [`${FOLDER}/${file}`, ...rest], env);
    if (file === "failover.ts") await this.#interrupt(program);
    if (file !== "bank.ts") return outputOf(program);
    this.#banks.set(`${rest[0]}>`, program);
    return "";
  }

  /** Runs a command that must succeed, and returns what it printed on both streams. */
  async #raft(args: readonly string[]): Promise<string> {
    const { code, stdout, stderr } = await this.#machine.run(args);
    expect(code, `raft ${args.join(" ")}: ${stderr}`).toBe(0);
    return stdout + stderr;
  }

  /** Starts the nodes that are not running, and waits until the cluster is healthy. */
  async #up(args: readonly string[]): Promise<string> {
    const nodes = this.#machine.start(args);
    onTestFinished(async () => void (await nodes.stop("SIGINT")));
    await nodes.ready();
    await this.#machine.waitUntilHealthy();
    return "";
  }

  /** Performs the next step, which kills nodes, while `program` is proposing commands. */
  async #interrupt(program: RunningProcess): Promise<void> {
    await program.waitForLine(/^Counting/);
    const step = this.#steps.shift()!;
    this.#compare(step, await this.#perform(step));
    if (!step.words.includes("leader")) return;
    // Press Enter only when a new leader has committed one of the program's commands.
    await this.#machine.runUntil(["log", "--all"], /no-op.*\n.*counter 1 /);
    program.write("\n");
  }

  /** Types a line at the prompt of a bank, and returns the response. */
  async #type(prompt: string, line: string): Promise<string> {
    const bank = this.#banks.get(prompt)!;
    const position = bank.lines.length;
    bank.write(`${line}\n`);
    if (line !== "exit") return (await bank.waitForLine(/^\w> (.*)/, undefined, position))[1]!;
    this.#banks.delete(prompt);
    await outputOf(bank);
    return "";
  }

  /**
   * Checks the output of a step, if the guide shows any. A variable number matches any number, but
   * it must match the same one wherever it occurs in the guide.
   */
  #compare({ words, documented }: Step, output: string): void {
    if (documented.length === 0) return;
    const isShortened = documented.at(-1) === "...";
    const expected = documented.slice(0, isShortened ? -1 : undefined).map(normalize);
    const lines = output.trimEnd().split("\n").map(normalize);
    const actual = lines.slice(0, isShortened ? expected.length : undefined).join("\n");
    const realNumbers = actual.match(/\d+/g) ?? [];
    let position = 0;
    const filledIn = expected.join("\n").replaceAll(/\d+/g, (number) => {
      const real = realNumbers[position++] ?? number;
      if (number.length < VARIABLE_DIGITS) return number;
      if (!this.#values.has(number)) this.#values.set(number, real);
      return this.#values.get(number)!;
    });
    expect(actual, words.join(" ")).toBe(filledIn);
  }
}

function parseSteps(lines: readonly string[]): Step[] {
  return lines
    .join("\n")
    .split(/\n(?=(?:\$|[A-Z]>) )/)
    .map((text) => {
      const [typed = "", ...documented] = text.split("\n");
      const [prompt = "", ...words] = Array.from(
        typed.matchAll(/'(.*?)'|\S+/g),
        ([word, quoted]) => quoted ?? word,
      );
      return { prompt, words, documented };
    });
}

/** Removes the alignment, durations, IDs, and the index of a command from a line of output. */
function normalize(line: string): string {
  return line
    .trim()
    .replaceAll(/ +/g, " ")
    .replaceAll(/\b\d+ ?(ms|s|m)\b/g, "TIME")
    .replace(
      /^\d+ (counter \d+)( #\S+)?$/,
      (_, command, id) => `INDEX ${command}${id ? " #ID" : ""}`,
    )
    .replaceAll(/\bnode \d\b/g, "node N");
}
