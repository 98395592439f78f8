/**
 * Performs the exercises of the lab course, and compares their output with the guide.
 *
 * The guide is the only source of commands and expected output. Its `console` blocks contain what
 * the student types, and its `text` blocks contain messages that the nodes log. Commands and nodes
 * run in terminals, because their output is different elsewhere.
 */

import { mkdirSync, symlinkSync } from "node:fs";
import { hostname } from "node:os";
import { delimiter, join } from "node:path";
import { expect, type TestContext } from "vitest";
import { findCrashes, throwIfCrashed } from "../e2e/crashes.ts";
import { ProcessFixture } from "../e2e/process-fixture.ts";
import type { RunningProcess } from "../e2e/running-process.ts";
import { Screen } from "../e2e/screen.ts";
import { until } from "../e2e/wait.ts";
import { partsOf, readDocument, sectionOf } from "../guides.ts";
import { outputOf, type ProjectFixture } from "./project-fixture.ts";

/** The text of the lab course. */
const LAB_GUIDE = readDocument("src/docs/lab.md");

/** One line that the student types, with the output that the guide shows for it. */
interface Input {
  /** `$` for the shell, `1$` for the terminal of node 1, or `A>` for a running replica. */
  readonly prompt: string;
  readonly line: string;
  readonly documented: readonly string[];
}

/** A message that the student finds in the terminal of a node. */
interface NodeMessage {
  readonly message: string;
}

type Step = Input | NodeMessage;

/** What each attempt at an exercise adds to a `raft up` command that sets no election timeout. */
const NODE_FLAGS_BY_ATTEMPT = [
  "",
  ...["1s", "2s", "4s"].map((time) => ` --election-timeout ${time}`),
];
/** The sentence with which an exercise tells the student that chance decides its elections. */
const ANY_WINNER = /Any\snode\scan\swin/;
/** A command line that has no further effect if it is repeated. */
const REPEATABLE = /^raft (status|log|leader|transfer-leader)\b[^;]*$/;
/** The timeout of a command that should succeed. The defaults are too short for a busy machine. */
const BUSY_TIMEOUT = "20s";
const CRASH_LEADER = "raft stop leader --kill";
const FOLDER = "seats";

/** Returns the titles of the exercises that need the npm package, or of those that do not. */
export function exerciseTitles(filter: { readonly needsPackage: boolean }): string[] {
  return [...LAB_GUIDE.matchAll(/^## (Exercise .*)/gm)]
    .map(([, title = ""]) => title)
    .filter((title) => sectionOf(LAB_GUIDE, title).includes("npm install") === filter.needsPackage);
}

/**
 * Performs one exercise and, if it starts a cluster, the reset after it.
 *
 * Terms and indexes must be exactly as documented. A busy machine can cause an additional election
 * that changes them. If the exercise fails after such a disturbance, it starts again with a longer
 * election timeout, as the guide advises. A wrong guide fails in every attempt.
 *
 * @param context - The context of the test, which ends the processes even if the test times out.
 * @param options.project - A project with the npm package, if the exercise needs it.
 * @param options.pasted - The text that the student pastes into a command, by its placeholder.
 * @throws If a command fails or its output differs from the guide.
 */
export async function runExercise(
  title: string,
  { onTestFinished, signal }: TestContext,
  { project, pasted = {} }: { project?: ProjectFixture; pasted?: Record<string, string> } = {},
): Promise<void> {
  const exercise = sectionOf(LAB_GUIDE, title).replaceAll(
    /\b[A-Z]+_LINK\b/g,
    (name) => pasted[name] ?? name,
  );
  const reset = exercise.includes("raft up") ? sectionOf(LAB_GUIDE, "Reset") : "";
  const steps = parseSteps(exercise + reset);
  project?.write(FOLDER, solvedPrograms(exercise));
  // Beside other tests, a vote can take longer than the default election timeout, which costs a
  // term. An exercise that crashes several leaders has too many elections to rely on the default.
  const leaderCrashes = steps.filter((step) => "line" in step && step.line === CRASH_LEADER).length;
  for (const nodeFlags of NODE_FLAGS_BY_ATTEMPT.slice(leaderCrashes > 1 ? 1 : 0)) {
    const lab = new LabFixture(ANY_WINNER.test(exercise), nodeFlags, project);
    onTestFinished(() => lab.end());
    try {
      for (const step of steps) {
        signal.throwIfAborted();
        await lab.perform(step);
      }
      return await lab.expectNothingRunning();
    } catch (error) {
      const isLastAttempt = signal.aborted || nodeFlags === NODE_FLAGS_BY_ATTEMPT.at(-1);
      if (isLastAttempt || !(lab.hadUnplannedElection || lab.hadPause)) throw error;
      const cause = lab.hadUnplannedElection ? "an additional election" : "a pause of a node";
      const [failure] = String(error).split("\n");
      console.log(`slow: "${title}" starts again after ${cause} (${failure})`);
      await lab.end();
    }
  }
}

/** A student with one machine and several terminals. */
class LabFixture {
  // The guide shows the default data directory, which applies if XDG_STATE_HOME is not set.
  readonly #machine = new ProcessFixture({ env: { XDG_STATE_HOME: "" } });
  readonly #isAnyWinner: boolean;
  readonly #nodeFlags: string;
  readonly #project: ProjectFixture | undefined;
  /** Every node process, including those that have exited. */
  readonly #nodes: Screen[] = [];
  /** The running replicas, by prompt. */
  readonly #replicas = new Map<string, RunningProcess>();
  /** The real ID of each killed leader, by its ID in the guide. */
  readonly #killedIds = new Map<string, string>();
  /** The highest term that the steps so far have mentioned. */
  #documentedTerm = 1;

  constructor(isAnyWinner: boolean, nodeFlags: string, project: ProjectFixture | undefined) {
    this.#isAnyWinner = isAnyWinner;
    this.#nodeFlags = nodeFlags;
    this.#project = project;
    const { directory, executable, env } = this.#machine;
    mkdirSync(join(directory, "bin"));
    symlinkSync(executable, join(directory, "bin", "raft"));
    env["PATH"] = join(directory, "bin") + delimiter + env["PATH"];
  }

  /** True if a node has logged a higher term than the guide has mentioned so far. */
  get hadUnplannedElection(): boolean {
    return highestTerm(this.#nodes.map((node) => node.text)) > this.#documentedTerm;
  }

  /** True if a node has logged that it got no CPU time for as long as an election timeout. */
  get hadPause(): boolean {
    return this.#nodes.some((node) => node.text.includes("was unresponsive for"));
  }

  /** Performs one step, and checks its output. */
  async perform(step: Step): Promise<void> {
    const documented = "message" in step ? [step.message] : step.documented;
    this.#documentedTerm = Math.max(this.#documentedTerm, highestTerm(documented));
    if ("message" in step) return this.#waitForMessage(step.message);
    if (step.prompt.endsWith(">")) return this.#typeAtReplica(step);
    if (step.line.startsWith("node ")) return this.#startReplica(step.line);
    const line = step.line.replace(/(?<=--(id|node) )\d/, (id) => this.#killedIds.get(id) ?? id);
    if (step.prompt === "$") return this.#runCommand(line, documented);
    const flags = line.includes("--election-timeout") ? "" : this.#nodeFlags;
    this.#nodes.push(new Screen(this.#machine, `exec ${line}${flags}`));
  }

  /** Checks that the exercise and the reset have ended every process. */
  async expectNothingRunning(): Promise<void> {
    expect([...this.#replicas.keys()]).toEqual([]);
    await until("all nodes exit", () => this.#nodes.every((node) => !node.isRunning));
  }

  /** Kills all processes and deletes the nodes' data. */
  async end(): Promise<void> {
    await Promise.all([...this.#replicas.values()].map((replica) => replica.kill()));
    await Promise.all(this.#nodes.map((node) => node.kill()));
    await this.#machine.end();
    throwIfCrashed(this.#nodes.flatMap(({ rows }) => findCrashes(rows)));
  }

  /**
   * Runs a command line. A student is slower than a test, and never sees a node that is still
   * starting or catching up, so a `REPEATABLE` command runs until its output matches.
   */
  async #runCommand(line: string, documented: readonly string[]): Promise<void> {
    let output = "";
    const formatFailure = () => formatMismatch(line, documented, output);
    const isMeantToFail = documented.some((text) => text.startsWith("error:"));
    const env: Record<string, string> = isMeantToFail ? {} : { RAFT_TIMEOUT: BUSY_TIMEOUT };
    const attempt = async (): Promise<boolean> => {
      const screen = new Screen(this.#machine, line, { env });
      await screen.closed;
      output = screen.rows.join("\n");
      if (documented.length === 0 ? screen.child.exitCode === 0 : this.#matches(documented, output))
        return true;
      if (!REPEATABLE.test(line) || this.hadUnplannedElection) throw new Error(formatFailure());
      return false;
    };
    await until(formatFailure, attempt);
    const killedId = (text: string) => /^Killed node (\d) \(the leader\)/.exec(text)?.[1];
    const documentedId = killedId(documented[0] ?? "");
    if (documentedId !== undefined) this.#killedIds.set(documentedId, killedId(output)!);
  }

  /** Waits until a running node has logged `message`. For "ready", waits for all of them. */
  async #waitForMessage(message: string): Promise<void> {
    const running = () => this.#nodes.filter((node) => node.isRunning);
    const hasLogged = (node: Screen) =>
      this.#matches(["...", ...message.split("\n"), "..."], node.rows.join("\n"));
    const formatFailure = () => {
      const logs = running().map((node) => node.rows.join("\n"));
      return formatMismatch("the nodes' terminals", [message], logs.join("\n\n"));
    };
    await until(formatFailure, () => {
      const isForAll = message.includes("ready:");
      if (running().some(hasLogged)) return !isForAll || running().every(hasLogged);
      if (!isForAll && this.hadUnplannedElection) throw new Error(formatFailure());
      return false;
    });
  }

  #startReplica(line: string): void {
    const [, file, name = ""] = line.split(" ");
    const replica = this.#project!.start("node", [`${FOLDER}/${file}`, name], this.#machine.env);
    this.#replicas.set(`${name}>`, replica);
  }

  async #typeAtReplica({ prompt, line, documented }: Input): Promise<void> {
    const replica = this.#replicas.get(prompt)!;
    const position = replica.lines.length;
    replica.write(`${line}\n`);
    if (line === "exit") {
      await outputOf(replica);
      this.#replicas.delete(prompt);
      return;
    }
    const [, response] = await replica.waitForLine(/^\w> (.*)/, undefined, position);
    expect([response], `${prompt} ${line}`).toEqual(documented);
  }

  /**
   * Compares output with the guide, in which `...` stands for any text. The places at which lines
   * wrap are ignored, because they depend on the lengths of names and times.
   */
  #matches(documented: readonly string[], output: string): boolean {
    const clusterInGuide = /^export RAFT_CLUSTER=(.*)/m.exec(LAB_GUIDE)![1]!;
    const lines = output.trimEnd().replaceAll(this.#machine.cluster, clusterInGuide).split("\n");
    const flatten = (text: readonly string[]) => this.#normalize(text).join("").replaceAll(" ", "");
    const withGaps = documented.map((line) => line.replace(/\.\.\.$/, "\0"));
    const parts = flatten(withGaps).split("\0");
    const pattern = parts.map((part) => RegExp.escape(part)).join(".*");
    return new RegExp(`^${pattern}$`).test(flatten(lines));
  }

  #normalize(lines: readonly string[]): string[] {
    const normalized = lines.map(withoutVaryingParts);
    return this.#isAnyWinner ? withoutNodeIds(normalized) : normalized;
  }
}

function parseSteps(markdown: string): Step[] {
  return partsOf(markdown).codeBlocks.flatMap(({ language, lines }): Step[] => {
    if (language === "text")
      return lines
        .join("\n")
        .split(/\n(?=\S)/)
        .map((message) => ({ message }));
    if (language !== "console") return [];
    return lines
      .join("\n")
      .split(/\n(?=(?:\d?\$|[A-Z]>) )/)
      .map((text) => {
        const [typed = "", ...documented] = text.split("\n");
        const [prompt = "", ...words] = typed.split(" ");
        return { prompt, line: words.join(" "), documented };
      });
  });
}

/** Returns the programs of an exercise by file name, with the teacher's solution filled in. */
function solvedPrograms(exercise: string): Record<string, string> {
  const solution = partsOf(sectionOf(LAB_GUIDE, "Solutions")).codeBlocks.at(-1)!;
  const listings = [...exercise.matchAll(/\sas\s`([\w.-]+)`:\n\n```ts\n(.*?)^```/gms)];
  const solve = (code: string) => code.replace(/\/\/ Handle .*/, () => solution.lines.join("\n"));
  return Object.fromEntries(listings.map(([, name = "", code = ""]) => [name, solve(code)]));
}

function highestTerm(lines: readonly string[]): number {
  const terms = [...lines.join("\n").matchAll(/\bterm (\d+)/g)].map(([, term]) => Number(term));
  return Math.max(0, ...terms);
}

/** Removes the alignment, and the values that depend on the machine or on the timing. */
function withoutVaryingParts(line: string): string {
  return line
    .trim()
    .replaceAll(/ +/g, " ")
    .replace(/^\d\d:\d\d:\d\d /, "CLOCK ")
    // The table omits columns that do not fit, and has only the measurements taken so far.
    .replace(/^(ID ROLE .* LAG)( CONTACT| RTT| FSYNC)*/, "$1")
    .replaceAll(/\b\d+(\.\d+)? ?(ms|s)\b/g, "TIME")
    .replaceAll(/\b\d+(\.\d+){3}:\d+/g, "ADDRESS")
    .replace(new RegExp(` (lab-07|${RegExp.escape(hostname())})$`), " HOST")
    .replace(/ ADDRESS HOST$/, " HOST")
    .replace(/^(\d [a-z]+( [\d-]+){4})( TIME| -)*/, "$1")
    // The row of an unreachable node shows what it last reported, which may be out of date.
    .replace(/^(\d unreachable) .*/, "$1")
    // Both followers may respond before the leader has synced its own copy.
    .replace(/stored on nodes 1, 2 and 3$/, "stored on nodes 1 and 2");
}

/** Replaces the node IDs with N, and sorts the rows of a status table. */
function withoutNodeIds(lines: readonly string[]): string[] {
  const masked = lines.map((line) =>
    line
      .replaceAll(/\bnodes? \d( and \d)?/g, (text) => text.replaceAll(/\d/g, "N"))
      .replace(/^\d(?= (leader|follower|unreachable|term \d+, ADDRESS))/, "N"),
  );
  const rows = masked.filter((line) => line.startsWith("N ")).toSorted();
  return masked.map((line) => (line.startsWith("N ") ? rows.shift()! : line));
}

function formatMismatch(source: string, documented: readonly string[], output: string): string {
  return `${source}\n--- The guide shows:\n${documented.join("\n")}\n--- The output is:\n${output}`;
}
