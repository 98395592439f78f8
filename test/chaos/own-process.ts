/** One measure in a process of its own, which cannot take the others along when it dies. It leads a
 *  process group and has a temporary directory of its own: however it ends, nothing of it is left
 *  but the evidence of broken promises. */

import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { sleep } from "../support/e2e/wait.ts";
import type { Figure } from "./measure.ts";

/** What a round with broken promises keeps (`round.ts`). */
const EVIDENCE = "raft-broken-";
/** From the signal until everything is killed: a disk must be unmounted meanwhile. */
const GRACE_MS = 8_000;
/** What a timer can hold. */
const TIMER_MS_MAX = 2 ** 31 - 1;
/** Until the last killed process is gone. */
const GONE_MS_MAX = 5_000;

/** Where a measure's process writes what it last said, beside its figure. */
export function progressFile(figureFile: string): string {
  return join(dirname(figureFile), "progress.txt");
}

export class OwnProcess {
  readonly name: string;
  readonly #directory = mkdtempSync(join(tmpdir(), "raft-prove-"));
  readonly #child: ChildProcess;
  readonly #exited: Promise<number | null>;
  #said = "";

  /** Starts `script` for the measure `name`. The process must write its figure, as JSON, to the
   *  file that follows `--figure`. */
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

  /** Its figure, or the sentence that says how it ended without one. After so many seconds it is
   *  ended. */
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

  /** What it last said of itself, once it has ended. */
  get said(): string {
    return this.#said;
  }

  /** Ends it with all that it has started, at the latest after some seconds. */
  interrupt(signal: NodeJS.Signals): void {
    this.#signal(signal);
    setTimeout(() => this.#signal("SIGKILL"), GRACE_MS).unref();
  }

  get #figureFile(): string {
    return join(this.#directory, "figure.json");
  }

  /** To the whole group. False: there is nobody any more. */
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
