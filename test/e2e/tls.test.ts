/** Tests the ports on the network and `raft key cert` with the executable and real clients. */

import { once } from "node:events";
import { mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { Credentials } from "../../src/service/tls/credentials.ts";
import type { CredentialPaths } from "../../src/service/tls/files.ts";
import { childPids } from "../bench/process-use.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, until, waitForText } from "../support/e2e/cluster-fixture.ts";
import { ETCDCTL } from "../support/etcd/real-etcd.ts";
import { checkInstalled } from "../support/programs.ts";
import {
  certify,
  clientOf,
  KEY_A,
  KEY_B,
  serverOf,
  writeCredentials,
} from "../support/service/certificates.ts";
import { freePort } from "../support/sockets.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const skipReason =
  checkInstalled(ETCDCTL, "etcd-client") ??
  checkInstalled("curl", "curl") ??
  checkInstalled("python3", "python3") ??
  checkInstalled("ss", "iproute2");
if (skipReason !== null) console.warn(`skipped: TLS (${skipReason})`);

const PUT = ["-d", '{"key":"YQ==","value":"YQ=="}'];
const STRICT_PYTHON = `
import http.client, ssl, sys
_, port, ca, cert, key = sys.argv
context = ssl.create_default_context(cafile=ca)
context.verify_flags |= ssl.VERIFY_X509_STRICT
context.load_cert_chain(cert, key)
connection = http.client.HTTPSConnection("localhost", int(port), context=context)
connection.request("GET", "/version")
print(connection.getresponse().status)`;

function flagsOf({ ca, cert, key }: CredentialPaths): string[] {
  return ["--cacert", ca, "--cert", cert, "--key", key];
}

/** Creates a machine with a free port and a key file of its own, which does not exist yet. */
async function createMachine(env: Record<string, string> = {}) {
  const directory = temporaryDirectory("tls");
  const fixture = createFixture({ env: { XDG_CONFIG_HOME: directory, ...env } });
  mkdirSync(join(directory, "raft"));
  const keyFile = join(directory, "raft", "raft.key");
  const port = await freePort();
  const etcdctlArgs = (files: CredentialPaths, ...args: string[]) => [
    ...[`--endpoints=127.0.0.1:${port}`, "--dial-timeout=20s", "--command-timeout=20s"],
    ...flagsOf(files),
    ...args,
  ];
  return {
    ...{ fixture, directory, keyFile, port, etcdctlArgs },
    url: `https://127.0.0.1:${port}`,
    up: (...flags: string[]) => fixture.up(1, "--size", "1", ...flags),
    key: (...args: string[]) => fixture.mustRun(["key", ...args, "--key-file", keyFile]),
    finishRotation: () => fixture.mustRun(["key", "rotate", "--finish"]),
    issue: async (name: string): Promise<CredentialPaths> => {
      return JSON.parse(
        await fixture.mustRun([
          "key",
          "cert",
          name,
          "--all-keys",
          "--json",
          "--out",
          join(directory, name),
        ]),
      );
    },
    /** Returns the status of the response, or 0 if there is none. */
    curl: async (...args: string[]): Promise<number> => {
      const options = ["--noproxy", "*", "-so", "/dev/null", "-w", "%{http_code}"];
      return Number((await fixture.run([...options, ...args], { program: "curl" })).stdout);
    },
  };
}

describe.skipIf(skipReason !== null)("a port on the network", () => {
  it("prefers HTTP/2 on the etcd port, which serves JSON on both versions", async () => {
    const { fixture, port, url, up, key, issue, curl } = await createMachine();
    await key("new");
    const gatewayPort = await freePort();
    up("--etcd", `0.0.0.0:${port}`, "--http", `0.0.0.0:${gatewayPort}`, "--http-tls");
    const flags = flagsOf(await issue("proxy"));
    const gatewayUrl = `https://127.0.0.1:${gatewayPort}/livez`;
    for (const each of [`${url}/readyz`, gatewayUrl])
      await until(`${each} responds`, async () => (await curl(...flags, each)) === 200);
    const request = async (...args: string[]) => {
      const options = ["--noproxy", "*", "-sS", "-w", " %{http_code} %{http_version}"];
      return (await fixture.mustRun([...options, ...flags, ...args], { program: "curl" })).trim();
    };
    // By default, curl offers both versions.
    expect(await request(...PUT, `${url}/v3/kv/put`)).toMatch(/"revision".* 200 2$/);
    expect(await request("--http1.1", ...PUT, `${url}/v3/kv/put`)).toMatch(/ 200 1\.1$/);
    expect(await request(...PUT, `${url}/v3/kv/other`)).toMatch(/Not Found.* 404 2$/);
    expect(await request("--head", `${url}/livez`)).toMatch(/ 200 2$/);
    expect(await request(gatewayUrl)).toMatch(/ 200 1\.1$/);
  });

  it("serves Go, Python and curl in a key rotation, until the previous key is removed", async () => {
    const { fixture, port, url, up, key, issue, curl, etcdctlArgs, finishRotation } =
      await createMachine();
    await key("new");
    const node = up("--etcd", `0.0.0.0:${port}`, "--etcd-advertise", `https://etcd:${port}`);
    const oldFiles = await issue("old");
    await waitForText(node, /has loaded the store/);
    expect(await fixture.mustRun(["status", "--json"])).toContain(`https://etcd:${port}`);
    const named = [...PUT, "--resolve", `etcd:${port}:127.0.0.1`, `https://etcd:${port}/v3/kv/put`];
    expect(await curl(...flagsOf(oldFiles), ...named)).toBe(200);
    expect(await curl(...flagsOf(oldFiles), ...named, "-H", "Origin: https://example.com")).toBe(
      403,
    );
    expect(await curl("--cacert", oldFiles.ca, ...named)).toBe(0);
    await waitForText(node, /from 127.0.0.1: it sent no client certificate/);
    const watch = fixture.start(etcdctlArgs(oldFiles, "watch", "--rev=1", "a"), {
      program: ETCDCTL,
    });
    await watch.waitForLine(/PUT/);
    // Given a URL, etcdctl 3.4 sends an invalid `:authority` in its maintenance calls.
    const status = [`--endpoints=https://127.0.0.1:${port}`, "endpoint", "status"];
    await fixture.mustRun(etcdctlArgs(oldFiles, ...status), { program: ETCDCTL });

    await key("rotate");
    const newFiles = await issue("new");
    await waitForText(node, /raft CA \w+" or "CN=raft CA/);
    for (const files of [oldFiles, newFiles]) {
      const stdin = files.cert.padEnd(500_000, "x");
      await fixture.mustRun(etcdctlArgs(files, "put", "a"), { program: ETCDCTL, stdin });
      await until("the watch has the value", () => watch.stdoutLines.includes(stdin));
      const args = ["-c", STRICT_PYTHON, String(port), files.ca, files.cert, files.key];
      expect(await fixture.mustRun(args, { program: "python3" })).toBe("200\n");
    }

    await finishRotation();
    await waitForText(node, /no longer trusted: [1-9]/);
    await watch.kill();
    await node.stop();
    await waitForText(fixture.restart(1), /has loaded the store/);
    expect(await curl(...flagsOf({ ...oldFiles, ca: newFiles.ca }), `${url}/version`)).toBe(0);
    expect(await curl(...flagsOf(newFiles), ...named)).toBe(200);
  });

  it("is plain only with --etcd-insecure, and only until the cluster has a key", async () => {
    const { fixture, port, url, up, key, issue, curl, finishRotation } = await createMachine();
    const address = `0.0.0.0:${port}`;
    await expectFailure(
      fixture,
      ["up", "--id", "1", "--etcd", address],
      2,
      /has no cluster key[^]*copy its raft.key[^]*Only if no node has a cluster key[^]*--etcd-insecure/,
    );
    const node = up("--etcd", address, "--etcd-insecure");
    await waitForText(node, /anyone who can reach port[^]*has loaded the store/);
    await until("the status warns", async () =>
      /Anyone .* etcd port of node 1 .* --etcd-insecure/.test(await fixture.mustRun(["status"])),
    );
    expect(await fixture.mustRun(["status", "--json"])).toContain('"access":"insecure"');
    const plain = [...PUT, `http://127.0.0.1:${port}/v3/kv/put`];
    expect(await curl(...plain, "-H", "Host: etcd", "-H", "X-Real-IP: 10.0.0.9")).toBe(200);
    expect(
      await curl(...plain, "-H", "Host: example.com", "-H", "Origin: http://example.com"),
    ).toBe(403);
    const socket = connect(port, "127.0.0.1").on("error", () => {});
    socket.write("GET /version HTTP/1.1\r\n\r\n");
    await once(socket.resume(), "data");

    await key("rotate");
    await finishRotation();
    await until("the plain connection is closed", () => socket.destroyed);
    expect(await curl(...plain)).toBe(400);
    await waitForText(node, /--etcd-insecure no longer applies[^]*Remove that option/);
    await node.stop();
    await waitForText(up("--etcd", address), /has loaded the store/);
    expect(await curl(...plain)).toBe(400);
    expect(await curl(...flagsOf(await issue("app")), ...PUT, `${url}/v3/kv/put`)).toBe(200);
  });

  it("trusts only the operator's CA, whatever the runtime's variables say", async () => {
    const server = await serverOf(KEY_A);
    const write = (files: Credentials) => writeCredentials(temporaryDirectory("tls"), files);
    const [paths, own, other] = [
      write({ ...server, ca: "" }),
      write(await clientOf(KEY_A)),
      write(await clientOf(KEY_B)),
    ];
    const { fixture, port, url, up, key, curl } = await createMachine({
      ...{ NODE_EXTRA_CA_CERTS: other.ca, NODE_TLS_REJECT_UNAUTHORIZED: "0" },
      ...{ RAFT_TLS_CERT: paths.cert, RAFT_TLS_KEY: paths.key, RAFT_TLS_CA: paths.ca },
    });
    const flags = ["--etcd", `0.0.0.0:${port}`];
    const statuses = () =>
      Promise.all(
        [own, other].map((files) => curl(...flagsOf({ ...files, ca: own.ca }), `${url}/version`)),
      );
    const files = Object.entries(paths).map(([part, path]) => `--tls-${part}=${path}`);
    for (const args of [
      ["up", "--id", "1", ...flags],
      ["up", "--id", "1", ...flags, "--print-systemd-unit"],
      ["http", String(port), "--http-tls", ...files],
    ])
      await expectFailure(fixture, args, 2, /cannot use --tls-cert without a cluster key/);
    await key("new");
    await expectFailure(fixture, ["up", "--id", "1", ...flags], 2, /--tls-ca .* is empty/);
    writeFileSync(paths.ca, server.ca);
    const unit = await fixture.run(["up", "--id", "1", ...flags, "--print-systemd-unit"]);
    expect(unit.stdout).toMatch(/--tls-ca \S+\/tls-ca-1.pem/);
    expect(unit.stderr).toContain(`-m 640 ${paths.key} `);
    const node = up(...flags);
    await waitForText(node, /etcd clients at https/);
    writeFileSync(paths.ca, "");
    await waitForText(node, /is empty[^]*keeps its previous certificates/);
    expect(await statuses()).toEqual([200, 0]);
    writeFileSync(paths.ca, readFileSync(other.ca));
    await until("only the other CA is trusted", async () => String(await statuses()) === "0,200");
  });

  it("warns before a certificate expires, fails the check afterward, and notices a renewal", async () => {
    const { fixture, directory, port, up, key } = await createMachine();
    await key("new");
    const httpPort = await freePort();
    const root = await certify("root");
    const { keys } = await certify("middle");
    const install = async (serverDays: number, middleDays: number) => {
      const issuer = await certify("middle", { issuer: root, keys, days: [-9, middleDays] });
      const hosts = ["127.0.0.1"];
      const server = await certify("server", { issuer, hosts, days: [-9, serverDays] });
      return writeCredentials(directory, { ...server, cert: server.cert + issuer.cert });
    };
    const waitForCheck = (code: number, isExpected: (text: string) => boolean) =>
      until(`the check exits with ${code}`, async () => {
        const result = await fixture.run(["status", "--check"]);
        return result.code === code && isExpected(result.stdout);
      });
    const paths = await install(10, 900);
    const node = up(
      ...["--etcd", `0.0.0.0:${port}`, "--http", `0.0.0.0:${httpPort}`, "--http-tls"],
      ...["--tls-cert", paths.cert, "--tls-key", paths.key, "--tls-ca", paths.ca],
    );
    const warning = '"CN=server" in --tls-cert of node 1 expires at';
    await waitForCheck(0, (text) => text.split(warning).length === 2);
    await waitForText(node, RegExp(warning));
    const client = await certify("app", { issuer: root, hosts: [] });
    const flags = flagsOf(writeCredentials(temporaryDirectory("tls"), client));
    const scrape = ["--noproxy", "*", "-s", ...flags, `https://127.0.0.1:${httpPort}/metrics`];
    const metrics = await fixture.mustRun(scrape, { program: "curl" });
    const series =
      /^raft_tls_certificate_expiry_timestamp_seconds\{service="(\w+)",file="(\w+)"\} (.*)/gm;
    const daysLeft = [...metrics.matchAll(series)].map(
      ([, service, file, time]) =>
        `${service} ${file} ${Math.round((Number(time) - Date.now() / 1_000) / 86_400)}`,
    );
    expect(daysLeft.sort()).toEqual([
      "http ca 900",
      "http cert 10",
      "store ca 900",
      "store cert 10",
    ]);

    await install(900, -1);
    await waitForCheck(6, (text) =>
      /a certificate is not valid[^]*"CN=middle" .* expired/.test(text),
    );
    await install(900, 900);
    await waitForCheck(0, (text) => !text.includes("certificate"));
    writeFileSync(paths.key, root.key);
    await waitForCheck(0, (text) => /is not the private key of[^]*keeps its previous/.test(text));
  });

  it("says that a token or a certificate can be bypassed until the cluster requires a key", async () => {
    const { fixture, directory, port, up, key } = await createMachine();
    const tokenFile = join(directory, "token");
    writeFileSync(tokenFile, "s3cret", { mode: 0o600 });
    const http = ["--http", `0.0.0.0:${await freePort()}`, "--http-token-file", tokenFile];
    const keyless = up(...http);
    await waitForText(keyless, /requires a token, but raft's own commands can read and write/);
    await keyless.ready();
    await key("rotate");
    await keyless.stop();
    const { cert, key: keyPath, ca } = writeCredentials(directory, await serverOf(KEY_A));
    const files = [`--tls-cert=${cert}`, `--tls-key=${keyPath}`, `--tls-ca=${ca}`];
    await up("--etcd", `0.0.0.0:${port}`, ...files, ...http).ready();
    const warning = /Authentication: none[^]*bypass .* etcd port of node 1 and the HTTP port/;
    await until("the status warns", async () =>
      warning.test(await fixture.mustRun(["status", "-v"])),
    );
  });

  it("serves the HTTP API to clients with a certificate, and to no others", async () => {
    const { fixture, port, url, up, key, issue, curl } = await createMachine();
    await key("new");
    const node = up("--http", `0.0.0.0:${port}`, "--http-tls");
    const files = await issue("app");
    await waitForText(node, /serving the log at https/);
    await node.ready();
    const append = ["-d", "hello", `${url}/log`];
    const follow = fixture.start(
      ["--noproxy", "*", "-sN", ...flagsOf(files), `${url}/log?from=1&follow=1`],
      { program: "curl" },
    );
    expect(await curl(...flagsOf(files), ...append, "-H", "Host: log.example.com")).toBe(200);
    await follow.waitForLine(/hello/);
    expect(await curl(...flagsOf(files), ...append, "-H", "Origin: https://example.com")).toBe(403);
    expect(await curl("--cacert", files.ca, ...append)).toBe(0);
    const sockets = await fixture.mustRun(["-ltnp"], { program: "ss" });
    const [, internal] = new RegExp(`(127.0.0.1:\\d+) .*pid=${childPids(node.pid)[0]},`).exec(
      sockets,
    )!;
    expect(await curl("-d", "bypass", `http://${internal}/log`)).toBe(403);
    expect(await fixture.mustRun(["log", "--raw"])).toBe("hello\n");
  });
});

describe("raft key cert", () => {
  it("needs the cluster key, shares ca.crt, and overwrites no file", async () => {
    const { fixture, directory, key } = await createMachine();
    const cert = (name: string) => ["key", "cert", name, "--all-keys", "--out", directory];
    await expectFailure(fixture, cert("app"), 8, /no cluster key/);
    await key("new");
    const asClient = ["--key-file", (await key("client")).trim()];
    await expectFailure(fixture, [...cert("app"), ...asClient], 8, /is a client key/);
    await expectFailure(
      fixture,
      ["up", "--id", "1", "--etcd", "0.0.0.0:0", ...asClient],
      8,
      /is a client key/,
    );
    for (const name of ["../app", "ca", "raft", "a,CN=root"])
      await expectFailure(fixture, cert(name), 2, /invalid argument/);
    const { stderr } = await fixture.run(cert("app"));
    expect(stderr).toMatch(/full access[^]* serial number [^]*etcdctl .* --cacert/);
    expect(statSync(join(directory, "app.key")).mode & 0o777).toBe(0o600);
    expect(readFileSync(join(directory, "app.key"), "utf8")).toMatch(/^-----BEGIN PRIVATE KEY/);
    await fixture.mustRun(cert("second"));
    await expectFailure(fixture, cert("app"), 8, /app.key already exists/);
    await key("rotate");
    await expectFailure(fixture, cert("third"), 8, /ca.crt already exists and is not the CA/);
  });
});
