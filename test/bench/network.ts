/**
 * Gives each server of a benchmark its own host on a simulated LAN with an MTU of 1,500 bytes. The
 * benchmark restarts itself on one more host, so that all of its clients run there. If this machine
 * cannot simulate a LAN, every host is the loopback interface.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { UsageError } from "../support/command-line.ts";
import {
  buildLan,
  countDeliveredPackets,
  LanHost,
  noLanReason,
} from "../support/e2e/lan-fixture.ts";
import { mustRun } from "../support/e2e/process-fixture.ts";
import { checkInstalled } from "../support/programs.ts";

/** The flags that select the network. */
export const NETWORK_FLAGS = {
  offload: { type: "boolean" },
  loopback: { type: "boolean" },
} as const;

/** The machine of one server. Its owner must call `end` after stopping the server. */
export type BenchHost = Pick<LanHost, "id" | "address" | "wrapper" | "limitBandwidth" | "end">;

/** The host of the benchmark's own process, reached through the loopback interface. */
export const LOOPBACK_HOST: BenchHost = {
  id: 0,
  address: "127.0.0.1",
  wrapper: [],
  limitBandwidth: () => false,
  end: () => Promise.resolve(),
};

/** The environment variable that gives the restarted benchmark the name of its LAN. */
const LAN_VARIABLE = "RAFT_BENCH_LAN";

const CLIENT_HOST_ID = 1;
const MAX_HOST_ID = 254;

const lanName = process.env[LAN_VARIABLE];
const hasOffload = process.argv.includes("--offload");
/** The reason why the benchmark uses the loopback interface, or null if it has a LAN. */
export const loopbackReason = process.argv.includes("--loopback")
  ? "--loopback was given"
  : (noLanReason ?? checkInstalled("ethtool", "ethtool"));
let lastHostId = CLIENT_HOST_ID;

/**
 * Runs the benchmark on the clients' host, and returns its exit code.
 *
 * @throws {UsageError} If `--offload` was given, but there is no LAN.
 */
export async function runOnClientHost(main: () => Promise<number>): Promise<number> {
  if (hasOffload && loopbackReason !== null)
    throw new UsageError(`--offload requires network namespaces: ${loopbackReason}`);
  if (lanName !== undefined || loopbackReason !== null) return main();
  const lan = buildLan(1);
  try {
    const { cluster } = configure(lan.machines[0]!);
    // Unlike `ip netns exec`, nsenter leaves /sys mounted as it is, which perf needs.
    const namespace = `--net=/run/netns/${cluster}-${CLIENT_HOST_ID}`;
    const env = { ...process.env, [LAN_VARIABLE]: cluster };
    const child = spawn("nsenter", [namespace, ...process.argv], { env, stdio: "inherit" });
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
      process.on(signal, () => child.kill(signal));
    await once(child, "exit");
    return child.exitCode ?? (child.killed ? 130 : 1);
  } finally {
    await lan.end();
  }
}

/** Creates a host for one server. */
export function addHost(): BenchHost {
  if (lanName === undefined) return LOOPBACK_HOST;
  lastHostId = (lastHostId === MAX_HOST_ID ? CLIENT_HOST_ID : lastHostId) + 1;
  // An earlier host may have had the same IP address with another Ethernet address.
  mustRun("ip", ["neighbor", "flush", "all"]);
  return configure(new LanHost(lanName, lastHostId));
}

function configure(host: LanHost): LanHost {
  host.setOffload(hasOffload);
  host.startCountingPackets();
  return host;
}

/**
 * Returns the number of packets that the LAN has delivered to `hosts` and to the clients, or NaN
 * if there is no LAN.
 */
export function countPackets(hosts: readonly BenchHost[]): number {
  if (lanName === undefined || hosts.includes(LOOPBACK_HOST)) return NaN;
  return countDeliveredPackets(lanName, [CLIENT_HOST_ID, ...hosts.map(({ id }) => id)]);
}

/** Describes the network for the report. */
export function formatNetwork(): string {
  const network =
    lanName === undefined
      ? `loopback, with datagrams of 1,200 bytes and TCP segments of any size (${loopbackReason})`
      : `a namespace for each server and one for the clients, MTU 1,500, interface offload ${hasOffload ? "on" : "off"}`;
  const setting = process.env["RAFT_UDP_OFFLOAD"];
  return setting === undefined ? network : `${network}, RAFT_UDP_OFFLOAD=${setting}`;
}
