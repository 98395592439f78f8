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
import type { CampaignResult } from "./campaign.ts";

/** The name prefix of the directories in which failed rounds save their data (see round.ts). */
const SAVED_ROUND_PREFIX = "raft-broken-";
/** The time between the first signal and SIGKILL. It lets the campaign unmount its disks. */
const KILL_GRACE_MS = 8_000;
/** The longest delay that `setTimeout` supports. */
const MAX_TIMER_MS = 2 ** 31 - 1;
/** The maximum time to wait for the killed processes to disappear. */
const KILL_TIMEOUT_MS = 5_000;

/** Returns the path of the file in which a campaign process stores its latest progress message. */
export function progressFile(resultFile: string): string {
  return join(dirname(resultFile), "progress.txt");
}

/** A child process that runs one campaign. */
export class CampaignProcess {
  readonly name: string;
  readonly #directory = mkdtempSync(join(tmpdir(), "raft-chaos-"));
  readonly #child: ChildProcess;
  readonly #exited: Promise<number | null>;
  #lastProgress = "";

  /**
   * Starts `script` for the campaign `name`. The script must write its result as JSON to the path
   * that follows `--result-file` in its arguments.
   */
  constructor(name: string, script: string, args: readonly string[]) {
    this.name = name;
    const tempVariables = { TMPDIR: this.#directory, TEMP: this.#directory, TMP: this.#directory };
    this.#child = spawn(process.execPath, [script, "--result-file", this.#resultFile, ...args], {
      stdio: ["ignore", "inherit", "inherit"],
      detached: true,
      env: { ...process.env, ...tempVariables },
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
  async waitForResult(maxSeconds: number): Promise<CampaignResult | string> {
    let timeoutNote = "";
    const timer = setTimeout(
      () => {
        timeoutNote = `, because it was still running after ${Math.round(maxSeconds)} s`;
        this.interrupt("SIGTERM");
      },
      Math.min(maxSeconds * 1_000, MAX_TIMER_MS),
    );
    const code = await this.#exited;
    clearTimeout(timer);
    try {
      this.#lastProgress = readIfExists(progressFile(this.#resultFile));
      const text = readIfExists(this.#resultFile);
      const exitText = code === null ? "was stopped by a signal" : `exited with code ${code}`;
      if (code !== 0 || text === "") return `${this.name} ${exitText}${timeoutNote}`;
      return JSON.parse(text) as CampaignResult;
    } finally {
      await this.#cleanUp();
    }
  }

  /** The campaign's last progress message. It is empty until the process has exited. */
  get lastProgress(): string {
    return this.#lastProgress;
  }

  /** Sends a signal to the campaign's process group, followed by SIGKILL after a grace period. */
  interrupt(signal: NodeJS.Signals): void {
    this.#signal(signal);
    setTimeout(() => this.#signal("SIGKILL"), KILL_GRACE_MS).unref();
  }

  get #resultFile(): string {
    return join(this.#directory, "result.json");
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

  async #cleanUp(): Promise<void> {
    const deadlineMs = performance.now() + KILL_TIMEOUT_MS;
    while (this.#signal("SIGKILL") && performance.now() < deadlineMs) await sleep(20);
    const names = readdirSync(this.#directory);
    const removable = names.filter((name) => !name.startsWith(SAVED_ROUND_PREFIX));
    const paths =
      removable.length < names.length
        ? removable.map((name) => join(this.#directory, name))
        : [this.#directory];
    for (const path of paths) rmSync(path, { recursive: true, force: true, maxRetries: 5 });
  }
}

function readIfExists(file: string): string {
  return existsSync(file) ? readFileSync(file, "utf8") : "";
}
