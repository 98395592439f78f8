/** Runs one node with a cluster key, whose etcd port requires mutual TLS. */

import { mkdirSync, mkdtempSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Credentials } from "../../../src/network/service/tls/credentials.ts";
import type { CredentialPaths } from "../../../src/network/service/tls/files.ts";
import {
  createFixture,
  type ProcessFixture,
  type RunningProcess,
  waitForText,
} from "../e2e/cluster-fixture.ts";
import { freePort } from "../sockets.ts";
import { temporaryDirectory } from "../temporary-directory.ts";

/** The result of `raft key cert --json`, and the contents of its files. */
export interface IssuedCertificate extends CredentialPaths {
  readonly serial: string;
  readonly expires: string;
  readonly credentials: Credentials;
}

/** Runs `raft key cert` with further options, and writes the files into a new directory. */
export async function issueCertificate(
  fixture: ProcessFixture,
  name: string,
  ...flags: string[]
): Promise<IssuedCertificate> {
  const out = join(mkdtempSync(join(fixture.directory, "certificate-")), "out");
  const args = ["key", "cert", name, "--json", "--out", out, ...flags];
  const issued = JSON.parse(await fixture.mustRun(args)) as IssuedCertificate;
  const [ca, cert, key] = [issued.ca, issued.cert, issued.key].map((path) =>
    readFileSync(path, "utf8"),
  );
  return { ...issued, credentials: { ca: ca!, cert: cert!, key: key! } };
}

/** The node, which is stopped when the test ends. */
export class SecureNode {
  readonly directory = temporaryDirectory("secure");
  readonly keyFile = join(this.directory, "raft", "raft.key");
  readonly fixture: ProcessFixture = createFixture({ env: { XDG_CONFIG_HOME: this.directory } });
  port = 0;
  process!: RunningProcess;

  /** Creates the key, and waits until the store is loaded. */
  static async start(...flags: string[]): Promise<SecureNode> {
    const node = new SecureNode();
    node.port = await freePort();
    mkdirSync(join(node.directory, "raft"));
    await node.fixture.mustRun(["key", "new", "--key-file", node.keyFile]);
    const options = ["--size", "1", "--etcd", `0.0.0.0:${node.port}`, ...flags];
    await node.#waitForStore(node.fixture.up(1, ...options));
    return node;
  }

  /** Kills the node, and starts it again with the same options. */
  async restart(): Promise<void> {
    await this.process.kill();
    await this.#waitForStore(this.fixture.restart(1));
  }

  /** Runs `raft key cert` with further options. */
  issue(name: string, ...flags: string[]): Promise<IssuedCertificate> {
    return issueCertificate(this.fixture, name, ...flags);
  }

  async #waitForStore(process: RunningProcess): Promise<void> {
    this.process = process;
    await waitForText(this.process, /has loaded the store/);
  }
}
