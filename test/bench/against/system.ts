/**
 * Defines the interface of a system in a comparison, and helpers that start third-party servers.
 * Each system runs as three servers on this machine with its default settings.
 */
import { spawn } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { RunningProcess } from "../../support/e2e/running-process.ts";
import { findCommand } from "../../support/programs.ts";

/** A system that the benchmark can start and measure, such as raft or etcd. */
export interface ComparedSystem {
  /** The name of the system in `--against` and in the report. */
  readonly name: string;
  /** The settings and durability guarantees of the system, for the report. */
  readonly description: string;
  /**
   * Returns a message that explains what to install, or null if the system can run on this machine.
   */
  unavailableReason(): string | null;
  version(): string;
  /**
   * Starts three servers with their data under `directory`, and resolves once they accept entries.
   */
  start(directory: string): Promise<Servers>;
}

/** The running servers of one system. */
export interface Servers {
  /** The process IDs of the servers. */
  readonly pids: readonly number[];
  /**
   * The address that clients connect to. For third-party systems this is the leader, so that no
   * entry has to be forwarded.
   */
  readonly target: ClusterTarget;
  /** Stops the servers without deleting their data. */
  stop(): Promise<void>;
}

/**
 * The protocol and address of a cluster, in a form that can be sent to a client process as JSON.
 */
export type ClusterTarget =
  | {
      readonly system: "etcd" | "nats" | "etcd over HTTP" | "raft over HTTP";
      readonly port: number;
    }
  | { readonly system: "raft"; readonly cluster: string; readonly multicastPort: number };

const IDS = [1, 2, 3];

/**
 * Starts three servers, each in its own subdirectory.
 *
 * @param waitForTarget - Waits until the servers accept entries, and returns their address.
 * @throws If `waitForTarget` fails. The servers are stopped first.
 */
export async function startServers(
  command: string,
  directory: string,
  argumentsOf: (id: number, serverDirectory: string) => readonly string[],
  waitForTarget: () => Promise<ClusterTarget>,
): Promise<Servers> {
  const path = findCommand(command) ?? command;
  const servers = IDS.map((id) => {
    const serverDirectory = join(directory, String(id));
    mkdirSync(serverDirectory, { recursive: true });
    return new RunningProcess(
      spawn(path, argumentsOf(id, serverDirectory), { cwd: serverDirectory, stdio: "pipe" }),
    );
  });
  const stop = async () => void (await Promise.all(servers.map((server) => server.stop())));
  try {
    return { target: await waitForTarget(), pids: servers.map(({ pid }) => pid), stop };
  } catch (error) {
    await stop();
    const lastLines = servers[0]?.lines.slice(-5).join("\n");
    throw new Error(`${command} did not start:\n${lastLines}`, { cause: error });
  }
}
