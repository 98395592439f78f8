/**
 * Starts a real etcd on the loopback interface, for tests and benchmarks to compare with.
 *
 * The program is `etcd` from the PATH, unless `RAFT_TEST_ETCD` has the path of another.
 */
import { spawn } from "node:child_process";
import { dirname, join } from "node:path";
import { freePorts } from "../../bench/free-ports.ts";
import { READY_TIMEOUT_MS, RunningProcess } from "../e2e/running-process.ts";
import { until } from "../e2e/wait.ts";
import { checkInstalled, findCommand, versionOf } from "../programs.ts";

/** The selected etcd: a path, or a name to find in the PATH. */
export const ETCD = process.env["RAFT_TEST_ETCD"] ?? "etcd";

/** The `etcdctl` that belongs to the selected etcd: a path, or a name to find in the PATH. */
export const ETCDCTL = join(dirname(ETCD), "etcdctl");

/** The options of {@link startRealEtcd}. */
export interface RealEtcdOptions {
  /** The directory for the data of all members. The caller deletes it. */
  readonly directory: string;
  readonly members: 1 | 3;
  /** Additional command-line arguments for every member. */
  readonly args?: readonly string[];
}

/** A running etcd cluster. */
export interface RealEtcd {
  /** The client port of each member, which serves gRPC and JSON. */
  readonly ports: readonly number[];
  /** The client port of the member that was the leader at startup. */
  readonly leaderPort: number;
  readonly pids: readonly number[];
  /** Kills the member at a position in `ports`, starts it again and updates `pids`. */
  readonly restart: (member: number) => Promise<void>;
  /** Kills all members, without deleting their data. */
  readonly stop: () => Promise<void>;
}

/** Returns a message that says what to install, or null if etcd is installed. */
export function noEtcdReason(): string | null {
  return checkInstalled(ETCD, "etcd-server");
}

/** Returns the version of the installed etcd, such as `3.5.30`. */
export function realEtcdVersion(): string {
  return versionOf(ETCD, /etcd Version: (\S+)/);
}

/**
 * Starts an etcd cluster on free ports, and resolves once its members agree on a leader.
 *
 * @throws If there is no leader in time. The members are stopped first.
 */
export async function startRealEtcd(options: RealEtcdOptions): Promise<RealEtcd> {
  const { directory, members, args = [] } = options;
  const ports = await freePorts(2 * members);
  const peerUrls = ports.splice(members).map(urlOf);
  const cluster = peerUrls.map((url, i) => `m${i + 1}=${url}`).join(",");
  const starters = ports.map(urlOf).map((clientUrl, i) => () => {
    const name = `m${i + 1}`;
    const memberArgs = [
      ...["--name", name, "--data-dir", join(directory, name), "--initial-cluster", cluster],
      ...["--listen-client-urls", clientUrl, "--advertise-client-urls", clientUrl],
      ...["--listen-peer-urls", peerUrls[i]!, "--initial-advertise-peer-urls", peerUrls[i]!],
    ];
    return new RunningProcess(spawn(findCommand(ETCD) ?? ETCD, [...memberArgs, ...args]));
  });
  const processes = starters.map((start) => start());
  const pids = processes.map(({ pid }) => pid);
  const restart = async (member: number) => {
    await processes[member]!.kill();
    processes[member] = starters[member]!();
    pids[member] = processes[member].pid;
  };
  const stop = async () => void (await Promise.all(processes.map((member) => member.kill())));
  try {
    const leaderPort = await until("etcd has a leader", () => findLeader(ports), READY_TIMEOUT_MS);
    return { ports, leaderPort, pids, restart, stop };
  } catch (error) {
    await stop();
    const lastLines = processes[0]?.lines.slice(-5).join("\n");
    throw new Error(`etcd did not start:\n${lastLines}`, { cause: error });
  }
}

function urlOf(port: number): string {
  return `http://127.0.0.1:${port}`;
}

/** Returns the client port of the leader, or null if the members do not yet agree on a leader. */
async function findLeader(ports: readonly number[]): Promise<number | null> {
  const statuses = await Promise.all(ports.map(fetchStatus));
  const leader = statuses[0]?.leader;
  if (leader === undefined || statuses.some((status) => status?.leader !== leader)) return null;
  return ports[statuses.findIndex((status) => status?.header?.member_id === leader)] ?? null;
}

interface MemberStatus {
  readonly header?: { readonly member_id?: string };
  readonly leader?: string;
}

/** Returns the status of a member, or null if the member does not serve requests yet. */
async function fetchStatus(port: number): Promise<MemberStatus | null> {
  try {
    const request = { method: "POST", body: "{}", signal: AbortSignal.timeout(5_000) };
    const response = await fetch(`${urlOf(port)}/v3/maintenance/status`, request);
    return response.ok ? ((await response.json()) as MemberStatus) : null;
  } catch {
    return null;
  }
}
