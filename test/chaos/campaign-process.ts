/**
 * Runs a campaign in a child process, so that a crash does not affect the other campaigns.
 *
 * The child has its own process group and temporary directory. However it exits, both are cleaned
 * up. Only the data that failed rounds have saved for debugging is kept.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { sleep } from "../support/e2e/wait.ts";
import type { Figure } from "./campaign.ts";

/** The name prefix of the directories in which failed rounds save their data (see round.ts). */
const EVIDENCE = "raft-broken-";
/** The time between the first signal and SIGKILL. It lets the campaign unmount its disks. */
const GRACE_MS = 8_000;
/** The longest delay that `setTimeout` supports. */
const TIMER_MS_MAX = 2 ** 31 - 1;
/** The maximum time to wait for the killed processes to disappear. */
const GONE_MS_MAX = 5_000;

/** Returns the path of the file in which a campaign process stores its latest progress message. */
export function progressFile(figureFile: string): string {
  return join(dirname(figureFile), "progress.txt");
}

/** A child process that runs one campaign. */
export class OwnProcess {
  readonly name: string;
  readonly #directory = mkdtempSync(join(tmpdir(), "raft-prove-"));
  readonly #child: ChildProcess;
  readonly #exited: Promise<number | null>;
  #said = "";

  /**
   * Starts `script` for the campaign `name`. The script must write its result as JSON to the path
   * that follows `--result-file` in its arguments.
   */
  constructor(name: string, script: string, args: readonly string[]) {
    this.name = name;
    const place = { TMPDIR: this.#directory, TEMP: this.#directory, TMP: this.#directory };
    this.#child = spawn(process.execPath, [script, "--figure", this.#figureFile, ...args], {
      stdio: ["ignore", "inherit", "inherit"],
      detached: true,
      env: { ...process.env, ...place },
    });
    this.#exited = new Promise((resolve) => {
      this.#child.once("error", () => resolve(null));
      this.#child.once("exit", resolve);
    });
  }

  /**
   * Waits for the process to exit, and cleans up after it. Stops the process if it runs for longer
   * than `maxSeconds`.
   *
   * @returns The campaign's result, or a sentence that says how the process exited without one.
   */
  async figure(secondsMax: number): Promise<Figure | string> {
    let late = "";
    const timer = setTimeout(
      () => {
        late = `, because it was still running after ${Math.round(secondsMax)} s`;
        this.interrupt("SIGTERM");
      },
      Math.min(secondsMax * 1_000, TIMER_MS_MAX),
    );
    const code = await this.#exited;
    clearTimeout(timer);
    try {
      this.#said = textOf(progressFile(this.#figureFile));
      const text = textOf(this.#figureFile);
      const end = code === null ? "was stopped by a signal" : `exited with code ${code}`;
      if (code !== 0 || text === "") return `${this.name} ${end}${late}`;
      return JSON.parse(text) as Figure;
    } finally {
      await this.#clear();
    }
  }

  /** The campaign's last progress message. It is empty until the process has exited. */
  get said(): string {
    return this.#said;
  }

  /** Sends a signal to the campaign's process group, followed by SIGKILL after a grace period. */
  interrupt(signal: NodeJS.Signals): void {
    this.#signal(signal);
    setTimeout(() => this.#signal("SIGKILL"), GRACE_MS).unref();
  }

  get #figureFile(): string {
    return join(this.#directory, "figure.json");
  }

  /**
   * Sends a signal to the campaign's process group. Returns false if the group no longer exists.
   */
  #signal(signal: NodeJS.Signals | 0): boolean {
    if (this.#child.pid === undefined) return false;
    try {
      return process.kill(-this.#child.pid, signal);
    } catch {
      return false;
    }
  }

  async #clear(): Promise<void> {
    const deadlineMs = performance.now() + GONE_MS_MAX;
    while (this.#signal("SIGKILL") && performance.now() < deadlineMs) await sleep(20);
    const names = readdirSync(this.#directory);
    const rest = names.filter((name) => !name.startsWith(EVIDENCE));
    const paths =
      rest.length < names.length
        ? rest.map((name) => join(this.#directory, name))
        : [this.#directory];
    for (const path of paths) rmSync(path, { recursive: true, force: true, maxRetries: 5 });
  }
}

function textOf(file: string): string {
  return existsSync(file) ? readFileSync(file, "utf8") : "";
}
