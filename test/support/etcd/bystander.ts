/**
 * An ordinary client that keeps using the store while another one attacks it.
 *
 *     const cluster = await SecureCluster.start();
 *     const bystander = await Bystander.start(cluster);
 *     const attack = startAttack(cluster.ports);
 *     await bystander.expectService();
 *     attack.stop();
 *     await bystander.expectRecovery();
 *
 * It runs in the test's thread. An attack that needs much CPU time must therefore prepare its
 * requests in advance, or run in a process of its own.
 */

import { expect, onTestFinished } from "vitest";
import type { Credentials } from "../../../src/service/tls/credentials.ts";
import { type RunningProcess, sleep } from "../e2e/cluster-fixture.ts";
import { GrpcClient } from "./grpc-client.ts";
import type { SecureCluster } from "./secure-cluster.ts";

/** The deadline of each call, which is the default of etcdctl. */
const CALL_TIMEOUT_MS = 5_000;
/** The TTL of the bystander's leases and of its lock, in seconds. */
const TTL_SECONDS = 10;
/** The pause between two rounds of calls. */
const ROUND_INTERVAL_MS = 200;

/** A client with one connection and one lease for each server, and a holder of `raft lock`. */
export class Bystander {
  readonly #cluster: SecureCluster;
  readonly #credentials: Credentials;
  readonly #holder: RunningProcess;
  readonly #loops: Promise<void>[] = [];
  readonly #clients: GrpcClient[] = [];
  /** The description of each call that has failed. */
  readonly #failures: string[] = [];
  #isStopped = false;

  private constructor(cluster: SecureCluster, credentials: Credentials, holder: RunningProcess) {
    this.#cluster = cluster;
    this.#credentials = credentials;
    this.#holder = holder;
  }

  /** Takes a lock, connects to every server, and keeps making calls in the background. */
  static async start(cluster: SecureCluster): Promise<Bystander> {
    const { credentials } = await cluster.issue("bystander", "--prefix", "/bystander/");
    const command = ["sh", "-c", "echo holding; exec sleep 600"];
    const lock = ["lock", "held", "--ttl", `${TTL_SECONDS}s`, "--", ...command];
    const holder = cluster.fixture.start(lock);
    await holder.waitForLine(/^holding$/);
    const bystander = new Bystander(cluster, credentials, holder);
    onTestFinished(() => bystander.#stop());
    for (const port of cluster.ports) {
      const client = bystander.#connect(port);
      const { ID } = await client.call("Lease/LeaseGrant", { TTL: TTL_SECONDS });
      bystander.#loops.push(bystander.#runLoop(client, ID));
    }
    return bystander;
  }

  /**
   * Lets the calls continue, and asserts that none has failed so far, that the lock is still held,
   * and that `raft lock` can take another one.
   *
   * @param durationMs - The default exceeds the TTL, so that a lease without renewals would expire.
   */
  async expectService(durationMs = (TTL_SECONDS + 2) * 1_000): Promise<void> {
    const [other] = await Promise.all([
      this.#cluster.fixture.run(["lock", "other", "--", "echo", "locked"]),
      sleep(durationMs),
    ]);
    expect(this.#failures).toEqual([]);
    expect(other.stdout, other.stderr).toBe("locked\n");
    expect(this.#holder.isRunning, this.#holder.lines.join("\n")).toBe(true);
  }

  /** Asserts after an attack that every server accepts a new client, and ends the calls. */
  async expectRecovery(): Promise<void> {
    const put = { key: Buffer.from("/bystander/new") };
    for (const port of this.#cluster.ports)
      await this.#connect(port).call("KV/Put", put, CALL_TIMEOUT_MS);
    await this.expectService(0);
    await this.#cluster.fixture.waitUntilHealthy();
    await this.#stop();
    expect(this.#failures).toEqual([]);
  }

  #connect(port: number): GrpcClient {
    const client = new GrpcClient(port, this.#credentials);
    this.#clients.push(client);
    return client;
  }

  /** Creates a watch, puts its key, awaits the event and renews the lease, until a call fails. */
  async #runLoop(client: GrpcClient, lease: string): Promise<void> {
    const key = Buffer.from(`/bystander/${client.port}`);
    const renewals = client.stream("Lease/LeaseKeepAlive");
    let step = "";
    try {
      for (let round = 0; !this.#isStopped; round++) {
        step = "a new watch";
        const watch = client.stream("Watch/Watch");
        watch.send({ create_request: { key } });
        expect(await watch.next(CALL_TIMEOUT_MS)).toMatchObject({ created: true, canceled: false });
        step = "a put";
        const value = Buffer.from(String(round));
        await client.call("KV/Put", { key, value, lease }, CALL_TIMEOUT_MS);
        step = "an event";
        expect(await watch.next(CALL_TIMEOUT_MS)).toMatchObject({ events: [{ kv: { value } }] });
        watch.cancel();
        step = "a renewal";
        renewals.send({ ID: lease });
        expect(await renewals.next(CALL_TIMEOUT_MS)).toMatchObject({ TTL: String(TTL_SECONDS) });
        await sleep(ROUND_INTERVAL_MS);
      }
    } catch (error) {
      this.#failures.push(`${step} failed on port ${client.port}: ${String(error)}`);
    }
  }

  async #stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
    for (const client of this.#clients) client.close();
  }
}
