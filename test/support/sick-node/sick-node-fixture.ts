/**
 * Runs three nodes, of which the test makes one sick, and clients on a fourth machine that know all
 * three. Each client puts, gets, watches, holds a lease, and takes turns with a lock.
 *
 * Both programs in this folder follow this protocol:
 *
 * 1. The program prints "working". It now tolerates failed calls, because the fault begins.
 * 2. The test closes the program's input once the cluster has reacted to the fault.
 * 3. The program finishes its round, and works for longer than the TTL of its leases. It exits if
 *    any call fails now, and otherwise prints "passed".
 */
import { join } from "node:path";
import { setUp } from "../../runner/retry.ts";
import { bootstrapLan, createLan, type LanHost, noLanReason } from "../e2e/lan-fixture.ts";
import type { RunningProcess } from "../e2e/running-process.ts";
import { fillDisk, mountSmallDisk } from "../e2e/small-disk.ts";
import { buildGoProgram, noGoClientReason } from "../etcd/go-build.ts";

const TIMEOUT_MS = 60_000;

/** The reason why this machine cannot run the fixture, or null if it can. */
export const noSickNodeReason = noLanReason ?? noGoClientReason();
if (noSickNodeReason !== null) console.warn(`skipped: a sick node (${noSickNodeReason})`);

/** A cluster with etcd ports, and the programs that use it. */
export class SickNodeFixture {
  /** The machine of node 1, which is the one to make sick. */
  readonly sick: LanHost;
  readonly healthy: readonly LanHost[];
  readonly clientHost: LanHost;
  /** The mount point of the sick machine's disk. */
  readonly disk: string;
  readonly #programs: RunningProcess[] = [];

  private constructor() {
    const hosts = createLan(4);
    this.sick = hosts[0]!;
    this.healthy = hosts.slice(1, 3);
    this.clientHost = hosts[3]!;
    this.disk = mountSmallDisk(this.sick, 300);
    this.sick.env["XDG_STATE_HOME"] = this.disk;
  }

  /** Starts a cluster in which node 1 has the given role. It ends with the current test. */
  static async start(role: "leader" | "follower"): Promise<SickNodeFixture> {
    const fixture = new SickNodeFixture();
    const { sick, healthy, clientHost } = fixture;
    // Use a long election timeout, so that a busy machine does not cause an election by itself.
    const flags = ["--etcd", "0.0.0.0:2379", "--etcd-insecure", "--election-timeout", "1s"];
    await setUp(bootstrapLan([sick, ...healthy], ...flags, "--insecure"));
    await clientHost.waitUntilHealthy();
    await sick.runUntil(["transfer-leader", role === "leader" ? "1" : "2"], 0);
    return fixture;
  }

  /** Starts clients of the library, and waits until they work. */
  startLibraryClients(): Promise<void> {
    return this.#startProgram(process.execPath, [join(import.meta.dirname, "library-clients.ts")]);
  }

  /** Starts etcd's Go clients, and waits until they work. */
  async startEtcdClients(): Promise<void> {
    const program = join(this.clientHost.directory, "etcd-clients");
    await buildGoProgram(join(import.meta.dirname, "etcd-clients.go"), program);
    const endpoints = [this.sick, ...this.healthy].map(({ address }) => `${address}:2379`);
    await this.#startProgram(program, endpoints);
  }

  /** Lets another file fill the sick machine's disk, and then appends 16 MB. */
  async fillDiskAndWrite(): Promise<void> {
    fillDisk(this.disk);
    const stdin = `${"x".repeat(250_000)}\n`.repeat(64);
    await this.clientHost.mustRun(["send", "-q", "-"], { stdin, timeoutMs: TIMEOUT_MS });
  }

  /** Checks that from now on no call of a client fails, and no watch or lock hangs. */
  async expectUndisturbedClients(): Promise<void> {
    for (const program of this.#programs) program.end();
    await Promise.all(this.#programs.map((each) => each.waitForLine(/^passed$/, TIMEOUT_MS)));
  }

  async #startProgram(program: string, args: readonly string[]): Promise<void> {
    const running = this.clientHost.start(args, { program });
    this.#programs.push(running);
    await running.waitForLine(/^working$/, TIMEOUT_MS);
  }
}
