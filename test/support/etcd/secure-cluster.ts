/** Runs nodes with a cluster key, whose etcd ports require mutual TLS. */

import { mkdirSync, mkdtempSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Credentials } from "../../../src/service/tls/credentials.ts";
import type { CredentialPaths } from "../../../src/service/tls/files.ts";
import { freePorts } from "../../bench/free-ports.ts";
import { createFixture, type RunningProcess, waitForText } from "../e2e/cluster-fixture.ts";
import { temporaryDirectory } from "../temporary-directory.ts";

/** The result of `raft key cert --json`, and the contents of its files. */
export interface IssuedCertificate extends CredentialPaths {
  readonly serial: string;
  readonly expires: string;
  readonly credentials: Credentials;
}

/** The nodes, which are stopped when the test ends. */
export class SecureCluster {
  readonly directory = temporaryDirectory("secure");
  readonly keyFile = join(this.directory, "raft", "raft.key");
  readonly fixture = createFixture({ env: { XDG_CONFIG_HOME: this.directory } });
  /** The etcd ports, in the order of the node IDs. */
  readonly ports: readonly number[];

  private constructor(ports: readonly number[]) {
    this.ports = ports;
  }

  /**
   * Creates the key, starts three nodes, and waits until every node has loaded the store.
   *
   * @param flagsOf - Returns further options of `raft up` for a node.
   */
  static async start(flagsOf: (id: number) => string[] = () => []): Promise<SecureCluster> {
    const cluster = new SecureCluster(await freePorts(3));
    // Use a long election timeout, so that a busy machine does not cause an election by itself.
    await cluster.#startNodes((id) => ["--election-timeout", "1s", ...flagsOf(id)]);
    return cluster;
  }

  /** Works like `start`, but for a cluster of one node. */
  static async startOneNode(...flags: string[]): Promise<SecureCluster> {
    const cluster = new SecureCluster(await freePorts(1));
    await cluster.#startNodes(() => ["--size", "1", ...flags]);
    return cluster;
  }

  /** The etcd port of node 1. */
  get port(): number {
    return this.ports[0]!;
  }

  /** The latest process of node 1. */
  get process(): RunningProcess {
    return this.fixture.node(1);
  }

  /** Kills node 1, and starts it again with the same options. */
  async restart(): Promise<void> {
    await this.process.kill();
    await waitForStore(this.fixture.restart(1));
  }

  /**
   * Runs `raft key cert` with further options, and writes the files into a new directory. Without
   * `--prefix`, the certificate is for all keys.
   */
  async issue(name: string, ...flags: string[]): Promise<IssuedCertificate> {
    const out = join(mkdtempSync(join(this.fixture.directory, "certificate-")), "out");
    const keys = flags.some((flag) => flag.startsWith("--prefix")) ? [] : ["--all-keys"];
    const args = ["key", "cert", name, "--json", "--out", out, ...keys, ...flags];
    const issued = JSON.parse(await this.fixture.mustRun(args)) as IssuedCertificate;
    const [ca, cert, key] = [issued.ca, issued.cert, issued.key].map((path) =>
      readFileSync(path, "utf8"),
    );
    return { ...issued, credentials: { ca: ca!, cert: cert!, key: key! } };
  }

  async #startNodes(flagsOf: (id: number) => string[]): Promise<void> {
    mkdirSync(join(this.directory, "raft"));
    await this.fixture.mustRun(["key", "new", "--key-file", this.keyFile]);
    const nodes = this.ports.map((port, at) =>
      this.fixture.up(at + 1, "--etcd", `0.0.0.0:${port}`, ...flagsOf(at + 1)),
    );
    await Promise.all(nodes.map(waitForStore));
  }
}

function waitForStore(node: RunningProcess): Promise<string> {
  return waitForText(node, /has loaded the store/);
}
