/** Compares the certificates that a TLS port accepts with those that a real etcd accepts. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import type { Credentials } from "../../src/service/tls/credentials.ts";
import type { CredentialPaths } from "../../src/service/tls/files.ts";
import { freePorts } from "../bench/free-ports.ts";
import { RunningProcess } from "../support/e2e/running-process.ts";
import { ETCD, ETCDCTL, noEtcdReason } from "../support/etcd/real-etcd.ts";
import { checkInstalled, findCommand } from "../support/programs.ts";
import { LayoutFactory, type LayoutName, LAYOUTS } from "../support/service/certificate-layouts.ts";
import { certify, writeCredentials } from "../support/service/certificates.ts";
import { ADMITTED, type CommandLine, tryHandshake } from "../support/service/terminator-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const skipReason =
  noEtcdReason() ?? checkInstalled(ETCDCTL, "etcd-client") ?? checkInstalled("openssl", "openssl");
if (skipReason !== null) console.warn(`skipped: etcd's certificates (${skipReason})`);

/** The layouts that only etcd accepts. "Your own certificates" in the guide must list them. */
const ONLY_ETCD_ACCEPTS: Record<"client" | "server", readonly LayoutName[]> = {
  client: [
    "Kubernetes' openssl recipe",
    "an EC key for encipherment",
    "an EC key for key agreement",
    "anyExtendedKeyUsage",
    "critical CRL distribution points",
    "self-signed, only for certificates",
    "a root with anyExtendedKeyUsage",
    "a renewed root with another serial number",
    "the subject of its CA",
    "a constraint on the subject",
  ],
  server: [
    "an EC key for encipherment",
    "an EC key for key agreement",
    "self-signed, only for certificates",
  ],
};
/** The layouts of clients that only raft accepts, which the guide lists too. */
const ONLY_RAFT_ACCEPTS: readonly LayoutName[] = [
  "a root without basic constraints",
  "a SHA-1 signature",
];

function etcdctl({ ca, cert, key }: CredentialPaths, port: number): CommandLine {
  const timeouts = ["--dial-timeout=60s", "--command-timeout=60s"];
  const files = ["--cacert", ca, "--cert", cert, "--key", key];
  return [ETCDCTL, `--endpoints=127.0.0.1:${port}`, ...timeouts, ...files, "get", "a"];
}

/** Starts an etcd with the given files, and returns a function that tries a client's files. */
async function startEtcd({ ca, cert, key }: CredentialPaths) {
  const [port, peerPort] = (await freePorts(2)) as [number, number];
  const url = `https://127.0.0.1:${port}`;
  const etcd = new RunningProcess(
    spawn(findCommand(ETCD) ?? ETCD, [
      ...["--data-dir", join(temporaryDirectory("etcd"), "data"), "--logger", "zap"],
      ...["--listen-client-urls", url, "--advertise-client-urls", url],
      ...["--listen-peer-urls", `http://127.0.0.1:${peerPort}`, "--enable-grpc-gateway=false"],
      ...["--cert-file", cert, "--key-file", key, "--trusted-ca-file", ca, "--client-cert-auth"],
    ]),
  );
  onTestFinished(() => etcd.kill());
  await etcd.waitForLine(/serving client traffic securely/);
  return async (files: CredentialPaths): Promise<boolean> => {
    const [program, ...args] = etcdctl(files, port);
    // A rejected etcdctl keeps trying, and only its gRPC library says that a connection has failed.
    const env = { ...process.env, GRPC_GO_LOG_SEVERITY_LEVEL: "info" };
    const client = spawn(program, [...args, "--debug"], { env });
    client.stderr.on("data", (chunk) => {
      if (/TRANSIENT_FAILURE|bad certificate|remote error/.test(String(chunk))) client.kill();
    });
    return (await once(client, "close"))[0] === 0;
  };
}

describe.skipIf(skipReason !== null)("a TLS port", () => {
  it.each(["client", "server"] as const)(
    "accepts the same certificates of a %s as etcd, apart from the known differences",
    async (role) => {
      const factory = new LayoutFactory(temporaryDirectory("layouts"));
      const layouts = Object.entries(LAYOUTS).map(
        ([name, layout], index) => [name, factory.make(layout, ` ${index}`)] as const,
      );
      const other = await certify("other", { issuer: await certify("root"), hosts: ["127.0.0.1"] });
      const writerOf = (directory: string) => (files: Credentials) =>
        writeCredentials(directory, files);
      const [writeEtcd, writeServer, writeClient] = [1, 2, 3].map(() =>
        writerOf(temporaryDirectory("tls")),
      );
      // etcd reads its CAs once, and its own certificate for every connection.
      const ca = other.ca + layouts.map(([, files]) => files.ca).join("");
      const etcdAccepts = await startEtcd(writeEtcd!({ ...other, ca }));
      const differences = { etcd: [] as string[], raft: [] as string[] };
      for (const [name, files] of layouts) {
        const [client, server] = role === "client" ? [files, other] : [other, files];
        const clientFiles = writeClient!({ ...client, ca: server.ca });
        writeEtcd!({ ...server, ca });
        const outcome = await tryHandshake(writeServer!({ ...server, ca: client.ca }), (port) =>
          etcdctl(clientFiles, port),
        );
        const isAdmitted = outcome === ADMITTED;
        if (isAdmitted !== (await etcdAccepts(clientFiles)))
          differences[isAdmitted ? "raft" : "etcd"].push(name);
      }
      expect(differences).toEqual({
        etcd: ONLY_ETCD_ACCEPTS[role],
        raft: role === "client" ? ONLY_RAFT_ACCEPTS : [],
      });
    },
  );
});
