/** Runs three nodes with a cluster key, whose etcd ports require mutual TLS. */

import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { freePorts } from "../../bench/free-ports.ts";
import { createFixture, type ProcessFixture, waitForText } from "../e2e/cluster-fixture.ts";
import { temporaryDirectory } from "../temporary-directory.ts";
import { type IssuedCertificate, issueCertificate } from "./secure-node.ts";

const NODE_COUNT = 3;

/** The nodes, which are stopped when the test ends. */
export class SecureCluster {
  readonly fixture: ProcessFixture;
  readonly keyFile: string;
  /** The etcd ports, in the order of the node IDs. */
  readonly ports: readonly number[];

  private constructor(fixture: ProcessFixture, keyFile: string, ports: readonly number[]) {
    this.fixture = fixture;
    this.keyFile = keyFile;
    this.ports = ports;
  }

  /**
   * Creates the key, and waits until every node has loaded the store.
   *
   * @param flagsOf - Returns further options of `raft up` for a node.
   */
  static async start(flagsOf: (id: number) => string[] = () => []): Promise<SecureCluster> {
    const directory = temporaryDirectory("secure");
    const keyFile = join(directory, "raft", "raft.key");
    const fixture = createFixture({ env: { XDG_CONFIG_HOME: directory } });
    mkdirSync(join(directory, "raft"));
    await fixture.mustRun(["key", "new", "--key-file", keyFile]);
    const ports = await freePorts(NODE_COUNT);
    // Use a long election timeout, so that a busy machine does not cause an election by itself.
    const nodes = ports.map((port, at) =>
      fixture.up(
        at + 1,
        "--etcd",
        `0.0.0.0:${port}`,
        "--election-timeout",
        "1s",
        ...flagsOf(at + 1),
      ),
    );
    await Promise.all(nodes.map((node) => waitForText(node, /has loaded the store/)));
    return new SecureCluster(fixture, keyFile, ports);
  }

  /** Runs `raft key cert` with further options. */
  issue(name: string, ...flags: string[]): Promise<IssuedCertificate> {
    return issueCertificate(this.fixture, name, ...flags);
  }
}
