/** Runs the set-up that the etcd guide recommends: three machines, a cluster key and mutual TLS. */
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import type { Term } from "../../../src/index.ts";
import type { LanHost } from "../e2e/lan-fixture.ts";
import { waitForLeader } from "../e2e/process-fixture.ts";
import { until } from "../e2e/wait.ts";
import { commandsOf, partsOf, readDocument, sectionOf } from "../guides.ts";

/** The time that a start or an election may take on a busy machine. */
const TIMEOUT_MS = 120_000;

const guide = readDocument("src/docs/etcd.md").replaceAll(/192\.168\.1\.1(\d)/g, "10.77.0.$1");

/**
 * Returns the first code block that contains `text` in a section of the etcd guide. The guide's
 * addresses, from 192.168.1.11 on, are replaced by those of the simulated LAN.
 */
export function listingOf(title: string, text: string): string {
  const listings = partsOf(sectionOf(guide, title)).codeBlocks.map(({ lines }) => lines.join("\n"));
  const listing = listings.find((candidate) => candidate.includes(text));
  if (listing === undefined) throw new Error(`the section "${title}" has no code with "${text}"`);
  return listing;
}

/** Three nodes that serve etcd clients on the first three hosts of a simulated LAN. */
export class LanEtcdFixture {
  readonly hosts: readonly LanHost[];
  /** The host on which the operator types commands. */
  readonly firstHost: LanHost;

  constructor(lan: readonly LanHost[]) {
    this.hosts = lan.slice(0, 3);
    this.firstHost = lan[0]!;
  }

  /** Creates the key, starts the nodes with the guide's commands, and waits for every server. */
  async start(): Promise<void> {
    const keyOf = (host: LanHost) => join(host.directory, "raft.key");
    await this.firstHost.mustRun(["key", "new", "--key-file", keyOf(this.firstHost)]);
    const commands = commandsOf(sectionOf(guide, "On three machines"));
    const upCommands = commands.filter(([name]) => name === "up");
    for (const host of this.hosts) {
      if (host !== this.firstHost) copyFileSync(keyOf(this.firstHost), keyOf(host));
      host.env["RAFT_KEY_FILE"] = keyOf(host);
      // Use a long election timeout, so that a busy machine does not cause an election by itself.
      host.start([...upCommands[host.id - 1]!, "--election-timeout", "1s"]);
    }
    await Promise.all(this.hosts.map((host) => host.ready()));
    await this.issueCertificate("probe", this.firstHost.directory, "--all-keys");
    await Promise.all(this.hosts.map((host) => this.waitForServer(host)));
  }

  /** Writes `ca.crt`, `NAME.crt` and `NAME.key` into `directory`. */
  async issueCertificate(name: string, directory: string, ...limits: string[]): Promise<void> {
    await this.firstHost.mustRun(["key", "cert", name, "--out", directory, ...limits]);
  }

  /** Waits until the etcd server on `host` can serve a linearizable read. */
  async waitForServer(host: LanHost): Promise<void> {
    const files = ["--cacert", "ca.crt", "--cert", "probe.crt", "--key", "probe.key"];
    const request = ["-fsS", ...files, `https://${host.address}:2379/health`];
    const options = { program: "curl", cwd: this.firstHost.directory };
    const isServing = async () => (await host.run(request, options)).code === 0;
    const describe = () => `the etcd server is healthy after:\n${host.formatNodeOutput()}`;
    await until(describe, isServing, TIMEOUT_MS, 500);
  }

  /** Makes the node on `host` the Raft leader, and returns its term. */
  moveLeader(host: LanHost): Promise<Term> {
    const attempt = async () => {
      const { id, term } = await waitForLeader(this.hosts);
      if (id === host.id) return term;
      await host.run(["transfer-leader", String(host.id)]);
      return null;
    };
    return until(`node ${host.id} is the Raft leader`, attempt, TIMEOUT_MS);
  }

  /** Kills a node, and with it the etcd server. The kernel resets the clients' connections. */
  kill(host: LanHost): Promise<void> {
    return host.node(host.id).kill();
  }

  /** Simulates a power failure. The host sends no further packet, so clients must time out. */
  powerOff(host: LanHost): Promise<void> {
    host.setLinkUp(false);
    return this.kill(host);
  }

  /** Starts a node again after it has ended or lost power, and waits for its etcd server. */
  async restart(host: LanHost): Promise<void> {
    host.setLinkUp(true);
    await host.restart(host.id).ready();
    await this.waitForServer(host);
  }
}
