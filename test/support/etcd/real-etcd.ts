/**
 * Starts a real etcd, for tests and benchmarks to compare with.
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
  readonly members: number;
  /** The host of each member. By default, all members use the loopback interface. */
  readonly hosts?: readonly { readonly address: string; readonly wrapper: readonly string[] }[];
  /** A signal that ends the wait for a leader. */
  readonly signal?: AbortSignal;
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
  const { directory, members, hosts, signal, args = [] } = options;
  const urlOf = (port: number, i: number) => `http://${hosts?.[i]?.address ?? "127.0.0.1"}:${port}`;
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
    const [program, ...prefix] = [...(hosts?.[i]?.wrapper ?? []), findCommand(ETCD) ?? ETCD];
    return new RunningProcess(spawn(program, [...prefix, ...memberArgs, ...args]));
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
    const findLeaderPort = async () => {
      signal?.throwIfAborted();
      return ports[await findLeader(ports.map(urlOf))] ?? null;
    };
    const leaderPort = await until("etcd has a leader", findLeaderPort, READY_TIMEOUT_MS);
    return { ports, leaderPort, pids, restart, stop };
  } catch (error) {
    await stop();
    const lastLines = processes[0]?.lines.slice(-5).join("\n");
    throw new Error(`etcd did not start:\n${lastLines}`, { cause: error });
  }
}

/** Returns the position of the leader, or -1 if the members do not yet agree on a leader. */
async function findLeader(urls: readonly string[]): Promise<number> {
  const statuses = await Promise.all(urls.map(fetchStatus));
  const leader = statuses[0]?.leader;
  if (leader === undefined || statuses.some((status) => status?.leader !== leader)) return -1;
  return statuses.findIndex((status) => status?.header?.member_id === leader);
}

interface MemberStatus {
  readonly header?: { readonly member_id?: string };
  readonly leader?: string;
}

/** Returns the status of a member, or null if the member does not serve requests yet. */
async function fetchStatus(url: string): Promise<MemberStatus | null> {
  try {
    const request = { method: "POST", body: "{}", signal: AbortSignal.timeout(5_000) };
    const response = await fetch(`${url}/v3/maintenance/status`, request);
    return response.ok ? ((await response.json()) as MemberStatus) : null;
  } catch {
    return null;
  }
}
