/** Copies the sources, puts one bug into the copy, and runs there what must find it. */
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { type Bug, type Edit, editsOf } from "./bugs.ts";

export const root = fileURLToPath(new URL("../..", import.meta.url));

/** What one suite made of one bug. */
export interface Finding {
  readonly suite: string;
  /** The check that failed; null: none did. */
  readonly by: string | null;
  readonly seconds: number;
}

/** What all that must find a bug made of it. */
export interface Row {
  readonly bug: Bug;
  readonly findings: readonly Finding[];
}

export function isFound({ findings }: Row): boolean {
  return findings.every(({ by }) => by !== null);
}

/** Two bugs at a time: most suites keep one core busy. */
const JOBS = 2;
/** The number of seeds within which the simulator must find a bug. It stops at the first. */
const SIMULATED_SEEDS = 60;
/** The runs within which a campaign on real processes must find a bug, because timing varies. */
const CAMPAIGN_ATTEMPTS = 3;
/** A suite that takes longer hangs. */
const SECONDS_MAX = 240;

/** What `npm run chaos` says of a measure that cannot run on this machine. */
const ABSENT = /^skipped +.*cannot run on this machine/m;
/** How a failed check is told by vitest, the simulator and the measures. */
const FAILED = /^(?:not ok \d+ - \S+ > |seed .*\n +|(?:BROKEN|FAILED) +)(.*?)(?: # time=.*)?$/m;

/** Shows the bugs to the suites until they are all shown or the time is over. */
export async function showAll(
  bugs: readonly Bug[],
  seconds: number,
  onRow: (row: Row) => void,
): Promise<readonly Row[]> {
  const endMs = performance.now() + seconds * 1_000;
  const waiting = [...bugs];
  const rows: Row[] = [];
  const work = async (): Promise<void> => {
    for (let bug = waiting.shift(); bug !== undefined; bug = waiting.shift()) {
      if (performance.now() >= endMs) return;
      const row = { bug, findings: await show(bug) };
      rows.push(row);
      onRow(row);
    }
  };
  await Promise.all(Array.from({ length: JOBS }, work));
  return rows;
}

async function show(bug: Bug): Promise<readonly Finding[]> {
  const directory = mkdtempSync(join(tmpdir(), "raft-planted-"));
  try {
    for (const part of ["src", "test", "build", "package.json", "tsconfig.json"]) {
      const isWanted = (path: string) => path !== join(root, "build", "out");
      cpSync(join(root, part), join(directory, part), { recursive: true, filter: isWanted });
    }
    symlinkSync(join(root, "node_modules"), join(directory, "node_modules"), "junction");
    for (const edit of editsOf(bug)) {
      const file = join(directory, edit.file);
      writeFileSync(file, planted(edit, readFileSync(file, "utf8")));
    }
    const findings: Finding[] = [];
    for (const suite of bug.detectedBy) {
      const attempts = isTestFile(suite) || isSimulator(suite) ? 1 : CAMPAIGN_ATTEMPTS;
      let finding = await ask(directory, suite);
      for (let attempt = 1; attempt < attempts && finding?.by === null; attempt++)
        finding = await ask(directory, suite);
      if (finding !== null) findings.push(finding);
    }
    return findings;
  } finally {
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  }
}

/** The text of a file with the edit made. */
export function planted({ file, find, replace }: Edit, text: string): string {
  const places = text.split(find).length - 1;
  if (places !== 1) throw new Error(`this stands ${places} times in ${file}: ${find}`);
  return text.replace(find, () => replace);
}

/** Null: it cannot run on this machine. */
async function ask(directory: string, suite: string): Promise<Finding | null> {
  const startedMs = performance.now();
  const temporary = join(directory, "tmp");
  mkdirSync(temporary, { recursive: true });
  let output = "";
  for (const command of commandsOf(suite)) {
    const child = Bun.spawn([process.execPath, ...command], {
      cwd: directory,
      // Without CI, a suite does not retry after the failure that is expected here.
      env: {
        ...process.env,
        CI: undefined,
        NO_COLOR: "1",
        TMPDIR: temporary,
        RAFT_EXECUTABLE: undefined,
      },
      stdio: ["ignore", "pipe", "ignore"],
      timeout: SECONDS_MAX * 1_000,
      killSignal: "SIGKILL",
    });
    output += await new Response(child.stdout).text();
  }
  if (ABSENT.test(output)) return null;
  const by = FAILED.exec(output)?.[1] ?? null;
  return { suite, by, seconds: (performance.now() - startedMs) / 1_000 };
}

function commandsOf(suite: string): readonly (readonly string[])[] {
  if (isTestFile(suite)) {
    const vitest = ["--bun", join("node_modules", ".bin", "vitest"), "run", "--pool=threads"];
    const flags = ["--config", "test/vitest.config.ts", "--reporter", "tap-flat", "--bail", "1"];
    return [[...vitest, ...flags, suite]];
  }
  if (isSimulator(suite)) {
    const flags = ["--first", "--seeds", String(SIMULATED_SEEDS), "--elections", "25"];
    return [
      ["test/support/simulator/run.ts", ...flags, ...(suite === "simulator" ? ["--quiet"] : [])],
    ];
  }
  return [["build/build.ts"], ["test/chaos/run.ts", "--only", suite, "--ci"]];
}

function isSimulator(suite: string): boolean {
  return suite.startsWith("simulator");
}

function isTestFile(suite: string): boolean {
  return suite.endsWith(".test.ts");
}
