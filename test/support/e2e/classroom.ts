/**
 * Plays a situation on the machines of a lab, and compares the screens with a file.
 *
 * Every command runs as a student types it, in a terminal of 80 x 24. The file in
 * `test/e2e/screens` has the screens of one real run. The comparison ignores only what chance or
 * the clock decides. To record a file again, run its test with `-u`.
 */

import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { TestContext } from "vitest";
import { findCrashes, throwIfCrashed } from "./crashes.ts";
import { buildLan, type LanFixture, type LanHost } from "./lan-fixture.ts";
import { Screen } from "./screen.ts";
import { sleep, until } from "./wait.ts";

const CLUSTER = "group4";
/** The path at which each command sees the directory of its machine. */
const HOME = "/home/ana";
/** The rows of a terminal of 24 that remain beside the next prompt. */
export const SCREEN_ROWS = 23;
/** The limit on the rows of a healthy status, and of a failed command. */
export const SHORT_ROWS = 10;
/** The time for which a student watches a node that has just started. */
const FIRST_SECONDS = 10;
/** A busy machine can add an election or a warning. A wrong screen differs in every attempt. */
const MAX_ATTEMPTS = 3;

/** Plays a situation on `machines` machines, and compares its screens with the file `name`.txt. */
export async function expectScreens(
  { expect, onTestFinished }: TestContext,
  name: string,
  machines: number,
  play: (room: Classroom) => Promise<void>,
): Promise<void> {
  const path = fileURLToPath(new URL(`../../e2e/screens/${name}.txt`, import.meta.url));
  const stored = existsSync(path) ? readFileSync(path, "utf8") : null;
  for (let attempt = 1; ; attempt++) {
    const room = new Classroom(machines);
    onTestFinished(() => room.end());
    await play(room);
    await room.end();
    const isSame = stored !== null && withoutChance(stored) === withoutChance(room.transcript);
    if (!isSame && stored !== null && attempt < MAX_ATTEMPTS) continue;
    await expect(isSame ? stored : room.transcript).toMatchFileSnapshot(path);
    return expect(room.tallScreens, "screens with too many rows").toEqual([]);
  }
}

/** The machines lab-01, lab-02 and so on. A method's parameter `at` is the number of a machine. */
export class Classroom {
  /** Everything that has been shown so far. */
  transcript = "";
  /** The commands whose screens have exceeded their limits. */
  readonly tallScreens: string[] = [];
  readonly #lan: LanFixture;
  readonly #terminals: Screen[] = [];
  /** The terminal of the latest node on each machine. */
  readonly #nodes = new Map<number, Screen>();
  #lastScreen: readonly string[] = [];
  #ending: Promise<void> | undefined;

  constructor(machines: number) {
    this.#lan = buildLan(machines);
    for (const { directory, env } of this.#lan.machines) {
      mkdirSync(join(directory, "bin"));
      writeFileSync(join(directory, "bin", "raft"), "");
      Object.assign(env, { RAFT_CLUSTER: CLUSTER, XDG_STATE_HOME: "", XDG_CONFIG_HOME: "" });
    }
  }

  /** The numbers of all machines. */
  get all(): number[] {
    return this.#lan.machines.map(({ id }) => id);
  }

  /** Returns a machine, for example to pull its cable. */
  machine(at: number): LanHost {
    return this.#lan.machines[at - 1]!;
  }

  /** Returns the directory of the node that has the same number as its machine. */
  dataDirOf(at: number): string {
    return join(this.machine(at).directory, ".local", "state", "raft", CLUSTER, String(at));
  }

  /** Adds a sentence about what the students do to the transcript. */
  tell(sentence: string): void {
    this.transcript += `# ${sentence}\n\n`;
  }

  /** Starts a node on each of the machines. By default, its ID is the number of its machine. */
  up(machines: readonly number[], flags = "", id?: number): void {
    for (const at of machines)
      this.#nodes.set(at, this.#open(at, `raft up --id ${id ?? at} ${flags}`.trim()));
  }

  /** Starts all nodes of a cluster in one terminal. */
  upLocal(at: number): void {
    this.#nodes.set(at, this.#open(at, `raft up --local 3 --cluster ${CLUSTER}`));
  }

  /** Starts a new cluster on all machines, and makes node 1 its leader. */
  async bootstrap(flags = this.all.length === 3 ? "" : `--size ${this.all.length}`): Promise<void> {
    this.up(this.all, flags);
    await this.lead(1);
  }

  /** Waits until the cluster is healthy, and makes a node its leader. */
  async lead(id: number): Promise<void> {
    await this.expectHealthy();
    if (this.all.length > 1) await this.run(id, `raft transfer-leader ${id} --timeout 20s`);
  }

  /** Sends a signal to the nodes on some machines. Waits for their exit, unless it only pauses. */
  async signal(machines: readonly number[], signal: NodeJS.Signals): Promise<void> {
    const nodes = machines.map((at) => this.#nodes.get(at)!.child);
    for (const node of nodes) node.kill(signal);
    if (signal !== "SIGSTOP" && signal !== "SIGCONT")
      await Promise.all(nodes.map(({ exited }) => exited));
  }

  /** Runs a command that must succeed, without showing it. */
  async run(at: number, line: string): Promise<void> {
    const { child, text } = await this.#complete(at, line);
    if (child.exitCode !== 0) throw new Error(`${line} exited with ${child.exitCode}: ${text}`);
  }

  /** Waits until `raft status --check` succeeds on a machine. */
  async expectHealthy(at = 1): Promise<void> {
    let last: Screen | undefined;
    await until(
      () => `the cluster is healthy after:\n${this.transcript}\n${last?.rows.join("\n")}`,
      async () => (last = await this.#complete(at, "raft status --check")).child.exitCode === 0,
    );
  }

  /** Waits until the terminal of a machine's node matches a pattern. */
  async waitForNode(at: number, pattern: RegExp): Promise<void> {
    const node = this.#nodes.get(at)!;
    await until(
      () => `${pattern} in:\n${node.rows.join("\n")}`,
      () => pattern.test(node.text),
    );
  }

  /** Waits until the node that has the same number as its machine reports at least this uptime. */
  async waitForUptime(at: number, uptimeMs: number): Promise<void> {
    await until(`node ${at} has run for ${uptimeMs} ms`, async () => {
      const { text } = await this.#complete(at, "raft status --json 2>/dev/null");
      const { nodes = [] } = JSON.parse(text) as {
        nodes?: { id: number; uptimeS: number | null }[];
      };
      return nodes.some(({ id, uptimeS }) => id === at && (uptimeS ?? 0) * 1_000 >= uptimeMs);
    });
  }

  /** Runs a command once, and shows its screen. */
  async show(at: number, line: string, maxRows = SCREEN_ROWS): Promise<void> {
    this.#record(at, await this.#complete(at, line), maxRows);
  }

  /** Runs a command that asks for confirmation, types the answer, and shows the screen. */
  async answer(at: number, line: string, answer: string): Promise<void> {
    const terminal = this.#open(at, line);
    await until(
      () => `a question in:\n${terminal.rows.join("\n")}`,
      () => terminal.text.includes("[y/N]"),
    );
    terminal.child.terminal!.write(`${answer}\n`);
    await terminal.closed;
    this.#record(at, terminal, SCREEN_ROWS);
  }

  /**
   * Shows `raft status` once it matches a pattern and has stopped changing, because a student is
   * slower than the nodes are to notice a change.
   */
  async showStatus(at: number, pattern: RegExp, maxRows = SCREEN_ROWS): Promise<void> {
    let previous = "";
    const settle = async (): Promise<Screen | null> => {
      const [before, terminal] = [previous, await this.#complete(at, "raft status")];
      previous = terminal.rows.join("\n");
      const isSettled = withoutChance(before) === withoutChance(previous);
      return isSettled && pattern.test(terminal.text) ? terminal : null;
    };
    const terminal = await until(() => `${pattern} in:\n${previous}`, settle, undefined, 1_000);
    this.#record(at, terminal, maxRows);
  }

  /** Shows what the node on a machine prints in the first seconds after its start or `clear`. */
  async showNode(at: number): Promise<void> {
    const node = this.#nodes.get(at)!;
    // Wait a little longer, so that a message that is due at the very end is always included.
    const remainingMs = node.startedMs + (FIRST_SECONDS + 2) * 1_000 - performance.now();
    await Promise.race([sleep(Math.max(0, remainingMs)), node.closed]);
    this.#record(at, node, SCREEN_ROWS);
  }

  /** Clears the terminal of the node on a machine. */
  clear(at: number): void {
    this.#nodes.get(at)!.clear();
  }

  /** Copies the one command that the last screen suggests, and shows what it prints. */
  async followAdvice(at: number): Promise<void> {
    const commands = this.#lastScreen.flatMap((row) => /^ {4,}(raft .*)/.exec(row)?.[1] ?? []);
    if (commands.length !== 1) throw new Error(`expected one command in:\n${this.transcript}`);
    await this.show(at, commands[0]!);
  }

  /** Kills all processes, and removes the machines. */
  end(): Promise<void> {
    return (this.#ending ??= this.#removeMachines());
  }

  async #removeMachines(): Promise<void> {
    await Promise.all(this.#terminals.map((terminal) => terminal.kill()));
    await this.#lan.end();
    throwIfCrashed(this.#terminals.flatMap(({ rows }) => findCrashes(rows)));
  }

  /** Starts a command in namespaces that have the host name and the paths of a lab machine. */
  #open(at: number, line: string): Screen {
    const host = this.machine(at);
    const setUp = [
      `hostname ${nameOf(host)}`,
      `mount --bind "$EXECUTABLE" bin/raft`,
      `mount -t tmpfs home /home && mkdir ${HOME} && mount --rbind . ${HOME} && cd ${HOME}`,
      'exec "$@"',
    ];
    const wrapper = ["unshare", "--uts", "--mount", "sh", "-c", setUp.join(" && "), "sh"];
    const env = { HOME, PATH: `${HOME}/bin:${host.env["PATH"]}`, EXECUTABLE: host.executable };
    const terminal = new Screen(host, `exec ${line}`, { wrapper, env });
    this.#terminals.push(terminal);
    return terminal;
  }

  async #complete(at: number, line: string): Promise<Screen> {
    const terminal = this.#open(at, line);
    await terminal.closed;
    return terminal;
  }

  #record(at: number, { line, rows, child }: Screen, maxRows: number): void {
    const prompt = `${nameOf(this.machine(at))}$ ${line.replace(/^exec /, "")}`;
    this.#lastScreen = rows;
    const exit = child.exitCode ? [`[exit code ${child.exitCode}]`] : [];
    this.transcript += `${[prompt, ...rows, ...exit].map((row) => row.trimEnd()).join("\n")}\n\n`;
    if (rows.length > maxRows) this.tallScreens.push(`${prompt}: ${rows.length} > ${maxRows}`);
  }
}

function nameOf({ id }: LanHost): string {
  return `lab-0${id}`;
}

/**
 * Removes times, measurements, random IDs, the results of elections, and the order in which nodes
 * connect. Also removes the spacing, because it depends on the widths of those.
 */
function withoutChance(screens: string): string {
  return screens
    .replaceAll(/^.* {2}connected to node .*\n/gm, "")
    .replaceAll(/^ID +ROLE.*|^node \d \| |^\d+(?= {2}[a-z]+ [\d{])/gm, "")
    .replaceAll(/^( *\d +)(pre-)?candidate/gm, "$1follower")
    .replaceAll(/^( *\d +[a-z-]+)( +(-|\d[\d.a-z]*)(?= )){4,}/gm, "$1")
    .replaceAll(/\s+/g, " ")
    .replaceAll(/\b(\d\d?) [A-Z][a-z]{2} (?=\d\d:)|\b\d\d:\d\d(:\d\d)?(\.\d+)?\b/g, "CLOCK")
    .replaceAll(/\b\d+(\.\d+)? ?(ms|s)\b/g, "TIME")
    .replaceAll(/\b[\da-f]{8}([\da-f]{8}-[\d-]+)?\b/g, "ID")
    .replaceAll(/\b(node) \d is the leader|\d+ entr(y|ies)/g, "$1 N")
    .replaceAll(/(?<=node at |raft\.key from )10\.77\.0\.\d/g, "ADDRESS")
    .replaceAll(/\b(term|up to entry|PID|revision|kill -9) \d+/g, "$1 N")
    .replaceAll(/(?<=stored on nodes )\d(, \d)* and \d/g, "N")
    .replaceAll(/ \(elected by nodes [^)]*\)/g, "")
    .replaceAll(" ", "");
}
