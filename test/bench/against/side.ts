/** The sides of a comparison: three servers of one kind on this machine, with their own defaults.
 *  `ours.ts`, `etcd.ts` and `nats.ts` are sides; what servers of other people need to start and end
 *  is here. */
import { execFileSync, spawn } from "node:child_process";
import { mkdirSync } from "node:fs";
import { delimiter, join } from "node:path";
import { RunningProcess } from "../../support/e2e/running-process.ts";

export interface Side {
  /** As typed behind `--against`, and in the report. */
  readonly name: string;
  /** What a reader must know to compare: settings, and what is promised with them. */
  readonly about: string;
  /** Why it cannot run here, in words that say what to install; null when it can. */
  unavailable(): string | null;
  version(): string;
  /** Starts three servers with their data under `directory`; resolves when they take entries. */
  start(directory: string): Promise<Servers>;
}

export interface Servers {
  /** Their processes. */
  readonly pids: readonly number[];
  /** What a client in another process connects to: of other people's servers the one that leads,
   *  so that no entry is passed on. */
  readonly target: Target;
  /** Ends them. The data stays. */
  stop(): Promise<void>;
}

/** Where entries are to go, in words that can be handed to another process. */
export type Target =
  | { readonly side: "etcd" | "nats" | "etcd over HTTP" | "raft over HTTP"; readonly port: number }
  | { readonly side: "raft"; readonly cluster: string; readonly multicastPort: number };

const IDS = [1, 2, 3];

/** Starts one server of each id, with its arguments and a directory of its own. `targetOf` waits
 *  until they take entries; where it fails they are ended. */
export async function startServers(
  command: string,
  directory: string,
  argumentsOf: (id: number, own: string) => readonly string[],
  targetOf: () => Promise<Target>,
): Promise<Servers> {
  const path = installed(command) ?? command;
  const servers = IDS.map((id) => {
    const own = join(directory, String(id));
    mkdirSync(own, { recursive: true });
    return new RunningProcess(spawn(path, argumentsOf(id, own), { cwd: own, stdio: "pipe" }));
  });
  const stop = async () => void (await Promise.all(servers.map((server) => server.stop())));
  try {
    return { target: await targetOf(), pids: servers.map(({ pid }) => pid), stop };
  } catch (error) {
    await stop();
    const last = servers[0]?.lines.slice(-5).join("\n");
    throw new Error(`${command} did not start:\n${last}`, { cause: error });
  }
}

/** Why that command cannot run here, with the package of Debian that has it; null when it can. */
export function whyMissing(command: string, debian: string): string | null {
  return installed(command) === null
    ? `${command} is not installed: apt-get install ${debian}`
    : null;
}

/** The first group of `pattern` in what that command says to `--version`. */
export function versionOf(command: string, pattern: RegExp): string {
  const said = execFileSync(installed(command) ?? command, ["--version"], { encoding: "utf8" });
  return pattern.exec(said)?.[1] ?? "unknown";
}

/** The path of an installed command: in the folders of PATH, and in the `sbin` beside each `bin`,
 *  which a person's PATH leaves out. */
function installed(command: string): string | null {
  const folders = (process.env["PATH"] ?? "").split(delimiter);
  const all = folders.flatMap((folder) => [folder, folder.replace(/bin\/?$/, "sbin")]);
  return Bun.which(command, { PATH: all.join(delimiter) });
}
