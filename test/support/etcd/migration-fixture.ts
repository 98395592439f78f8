/** Moves a store from a real etcd to raft and back, by running the commands of the etcd guide. */
import { dirname, join } from "node:path";
import { createLan, type LanHost } from "../e2e/lan-fixture.ts";
import { executable } from "../e2e/process-fixture.ts";
import type { RunningProcess } from "../e2e/running-process.ts";
import { LanEtcdFixture, listingOf } from "./lan-etcd-fixture.ts";
import { ETCD, realEtcdVersion } from "./real-etcd.ts";

/** The time that one step of the guide may take on a busy machine. */
const STEP_TIMEOUT_MS = 120_000;

/** A LAN with three hosts for raft, one for etcd and one for clients. It ends with the test. */
export class MigrationFixture {
  readonly raft: LanEtcdFixture;
  readonly clientHost: LanHost;
  /** The client URL of the real etcd. */
  readonly etcdUrl: string;
  /** The working directory of every command, which saves copying files between the hosts. */
  readonly directory: string;
  readonly #etcdHost: LanHost;
  #etcd: RunningProcess | null = null;

  constructor() {
    const lan = createLan(5);
    this.raft = new LanEtcdFixture(lan);
    this.#etcdHost = lan[3]!;
    this.clientHost = lan[4]!;
    this.etcdUrl = `http://${this.#etcdHost.address}:2379`;
    this.directory = join(this.clientHost.directory, "work");
  }

  /** Starts the real etcd with one member, and waits until it serves clients. */
  async startEtcd(dataDirectory = "original.etcd"): Promise<void> {
    const urls = ["--listen-client-urls", this.etcdUrl, "--advertise-client-urls", this.etcdUrl];
    const options = { program: ETCD, cwd: this.directory };
    this.#etcd = this.#etcdHost.start(["--data-dir", dataDirectory, ...urls], options);
    await this.#etcd.waitForLine(/ready to serve client requests/, STEP_TIMEOUT_MS);
  }

  /** Starts the nodes, imports a snapshot of the real etcd, and ends that etcd. */
  async moveToRaft(): Promise<void> {
    await this.raft.start();
    await this.run(this.raft.firstHost, listingOf("On three machines", "key cert"));
    await this.runAsRaftClient(listingOf("On three machines", "endpoint status"));
    await this.run(this.#etcdHost, listingOf("Move from etcd", "snapshot save"));
    await this.#etcd?.kill();
    await this.run(this.raft.firstHost, listingOf("Move from etcd", "kv import"));
  }

  /** Starts a real etcd from a snapshot of the store, and ends the nodes. */
  async moveBack(): Promise<void> {
    await this.runAsRaftClient(listingOf("Move back to etcd", "snapshot save"));
    await Promise.all(this.raft.hosts.map((host) => this.raft.kill(host)));
    const tool = realEtcdVersion().startsWith("3.4.") ? "etcdctl" : "etcdutl";
    const restore = listingOf("Move back to etcd", "snapshot restore");
    await this.run(this.#etcdHost, restore.replace("etcdutl", tool));
    await this.startEtcd("restored.etcd");
  }

  /** Runs a shell script on the clients' host, with the variables that point `etcdctl` at raft. */
  runAsRaftClient(script: string): Promise<string> {
    return this.run(this.clientHost, `${listingOf("On three machines", "export")}\n${script}`);
  }

  /** Runs a shell script that must succeed, and returns its output. */
  run(host: LanHost, script: string): Promise<string> {
    const PATH = [dirname(executable), dirname(ETCD), host.env["PATH"]].join(":");
    // The default timeouts are too short on a busy machine.
    const timeouts = { ETCDCTL_DIAL_TIMEOUT: "30s", ETCDCTL_COMMAND_TIMEOUT: "60s" };
    const env = { PATH, RAFT_TIMEOUT: "60s", ...timeouts };
    const options = { program: "sh", cwd: this.directory, env, timeoutMs: STEP_TIMEOUT_MS };
    return host.mustRun(["-ec", script], options);
  }
}
