/** Tests `raft key cert` with limits, with the executable and real clients. */

import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { mustRun, until, waitForText } from "../support/e2e/cluster-fixture.ts";
import { GrpcClient } from "../support/etcd/grpc-client.ts";
import { ETCDCTL } from "../support/etcd/real-etcd.ts";
import { type IssuedCertificate, SecureCluster } from "../support/etcd/secure-cluster.ts";
import { readDocument, sectionOf } from "../support/guides.ts";
import { checkInstalled } from "../support/programs.ts";
import { freePort } from "../support/sockets.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const skipReason =
  checkInstalled(ETCDCTL, "etcd-client") ??
  checkInstalled("curl", "curl") ??
  checkInstalled("openssl", "openssl");
if (skipReason !== null) console.warn(`skipped: limited certificates (${skipReason})`);

const DENIED = /etcdserver: permission denied/;

/** Runs etcdctl and curl with one certificate. */
function clientOf({ fixture, port }: SecureCluster, { ca, cert, key }: IssuedCertificate) {
  const files = ["--cacert", ca, "--cert", cert, "--key", key];
  const flags = [`--endpoints=127.0.0.1:${port}`, "--dial-timeout=20s", "--command-timeout=20s"];
  const ctl = async (...args: string[]): Promise<string> => {
    const { stdout, stderr } = await fixture.run([...flags, ...files, ...args], {
      program: ETCDCTL,
    });
    return stdout + stderr;
  };
  return {
    ctl,
    start: (...args: string[]) =>
      fixture.start([...flags, ...files, ...args], { program: ETCDCTL }),
    grant: async () => /lease (\w+) granted/.exec(await ctl("lease", "grant", "600"))![1]!,
    /** Returns the body of the response, and its status on the last line. */
    curl: (url: string, ...args: string[]) =>
      fixture.mustRun(["--noproxy", "*", "-sw", "\n%{http_code}", ...files, url, ...args], {
        program: "curl",
      }),
  };
}

/** Puts the key "a" with OpenSSL's client, and returns all that it prints. */
async function putWithOpenssl({ fixture, port }: SecureCluster, ca: string, ...flags: string[]) {
  const body = '{"key":"YQ=="}';
  const stdin = `POST /v3/kv/put HTTP/1.1\r\nConnection: close\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
  const args = ["s_client", "-ign_eof", "-CAfile", ca, "-connect", `127.0.0.1:${port}`, ...flags];
  return (await fixture.run(args, { program: "openssl", stdin })).stdout;
}

describe.skipIf(skipReason !== null)("a limited certificate", () => {
  it("allows etcdctl its keys, locks and health checks, and nothing else", async () => {
    const node = await SecureCluster.startOneNode();
    const root = clientOf(node, await node.issue("root"));
    const issued = await node.issue("shop", "--prefix", "/shop/", "--prefix=/größe/");
    expect(issued).toMatchObject({ prefixes: ["/shop/", "/größe/"], readOnly: false });
    const shop = clientOf(node, issued);
    await root.ctl("put", "/shop2", "secret");

    for (const key of ["/shop/a", "/größe/a"]) expect(await shop.ctl("put", key, "1")).toBe("OK\n");
    expect(await shop.ctl("get", "--prefix", "/shop/")).toBe("/shop/a\n1\n");
    expect(await shop.ctl("lock", "/shop/lock", "echo", "locked")).toContain("locked");
    expect(await shop.ctl("endpoint", "health")).toContain("is healthy");
    expect(await shop.ctl("endpoint", "status")).toContain("3.6.18");
    expect(await shop.ctl("member", "list")).toContain("node-1");
    for (const command of [
      "get /shop2",
      "get --prefix /shop",
      "get --from-key /shop/",
      "put /shop2 x --prev-kv",
      "del --from-key /shop/",
      "watch --prefix /shop",
      "lock /other true",
      "compact 2",
      "defrag",
      "endpoint hashkv",
      `snapshot save ${join(node.directory, "stolen.db")}`,
    ])
      expect(await shop.ctl(...command.split(" ")), command).toMatch(DENIED);
    expect(await root.ctl("get", "/shop2")).toBe("/shop2\nsecret\n");

    const name = `certificate "shop" \\(serial ${issued.serial}\\) from 127.0.0.1`;
    await waitForText(
      node.process,
      new RegExp(`${name} was denied a call of KV/Put, because it may not write /shop2`),
    );
    await shop.ctl("del", "--prefix", "/shop/");
    await waitForText(node.process, new RegExp(`${name} asked to delete prefix /shop/`));
    await root.ctl("compact", "2");
    await waitForText(node.process, /certificate "root" .* asked to compact the history/);
  });

  it("shows its limits with the command from the guide's key rotation", async () => {
    const node = await SecureCluster.startOneNode();
    const { cert } = await node.issue("app", "--prefix", "/app/", "--read-only");
    const guide = sectionOf(readDocument("src/docs/security.md"), "Rotate the cluster key");
    const args = /^ *openssl (.*)$/m.exec(guide)![1]!.split(" ");
    const output = await node.fixture.mustRun(args, { program: "openssl", cwd: dirname(cert) });
    expect(output).toMatch(/^notAfter=/m);
    expect(output).toContain(/`(raft:limits\S+)`/.exec(guide)![1]);
  });

  it("keeps the leases of its name through a reissue, a snapshot and a restart", async () => {
    const node = await SecureCluster.startOneNode();
    const unlimited = clientOf(node, await node.issue("shop"));
    const shop = clientOf(node, await node.issue("shop", "--prefix", "/shop/"));
    const other = clientOf(node, await node.issue("other", "--prefix", "/shop/"));
    const [lease, shared] = [await unlimited.grant(), await shop.grant()];
    await unlimited.ctl("put", "/outside", "x", "--lease", shared);
    await node.fixture.mustRun(["kv", "defrag"]);
    await node.restart();

    expect(await shop.ctl("put", "/shop/a", "1", "--lease", lease)).toBe("OK\n");
    expect(await shop.ctl("lease", "keep-alive", "--once", lease)).toContain("TTL(600)");
    const lastIndex = async () =>
      JSON.parse(await unlimited.ctl("endpoint", "status", "-w", "json"))[0].Status.raftIndex;
    await shop.ctl("lease", "keep-alive", "--once", shared);
    const indexBefore = await lastIndex();
    for (const command of [
      "put /shop/b 1 --lease",
      "lease keep-alive --once",
      "lease timetolive",
      "lease revoke",
    ])
      expect(await other.ctl(...command.split(" "), lease), command).toMatch(DENIED);
    expect(await other.ctl("put", "/shop/a", "2", "--ignore-lease")).toMatch(DENIED);
    expect(await other.ctl("lease", "list")).toBe("found 0 leases\n");
    expect(await shop.ctl("lease", "revoke", shared)).toMatch(DENIED);
    expect(await shop.ctl("lease", "timetolive", "--keys", shared)).toMatch(DENIED);
    const log = await node.fixture.mustRun(["log", "--all", "--from", String(indexBefore)]);
    expect(log).not.toMatch(/revoke lease|put /);
    expect(await shop.ctl("lease", "revoke", lease)).toContain("revoked");
    await waitForText(
      node.process,
      /"other" .* Lease\/LeaseRevoke, because the lease was not granted under its name/,
    );
  });

  it("gets the monitoring paths of the HTTP gateway, but not the log", async () => {
    const httpPort = await freePort();
    const node = await SecureCluster.startOneNode("--http", `0.0.0.0:${httpPort}`, "--http-tls");
    const monitor = clientOf(node, await node.issue("monitor", "--read-only"));
    const url = `https://127.0.0.1:${httpPort}`;
    await node.process.waitForLine(new RegExp(url.replace("127.0.0.1", ".*")));
    expect(await clientOf(node, await node.issue("root")).curl(`${url}/log`)).toMatch(/200\n$/);
    expect(await monitor.curl(`${url}/log`)).toMatch(/certificate is limited.*\n403\n$/s);
    expect(await monitor.curl(`${url}/log`, "-d", "entry")).toMatch(/403\n$/);
    expect(await monitor.curl(`${url}/metrics`)).toMatch(/200\n$/);
    expect(await monitor.curl(`https://127.0.0.1:${node.port}/version`)).toMatch(/200\n$/);
    await waitForText(node.process, /"monitor" .* was denied access to the log/);
  });

  it("keeps its limits in the key-value store over HTTP", async () => {
    const httpPort = await freePort();
    const flags = ["--http", `0.0.0.0:${httpPort}`, "--http-tls", "--http-kv"];
    const node = await SecureCluster.startOneNode(...flags);
    const root = clientOf(node, await node.issue("root"));
    const shop = clientOf(node, await node.issue("shop", "--prefix", "shop/"));
    const monitor = clientOf(node, await node.issue("monitor", "--read-only"));
    const url = `https://127.0.0.1:${httpPort}`;
    await node.process.waitForLine(new RegExp(url.replace("127.0.0.1", ".*")));
    const put = ["-X", "PUT", "-d", "changed"];
    const remove = ["-X", "DELETE"];
    await root.curl(`${url}/kv/secret`, "-X", "PUT", "-d", "original");
    expect(await shop.curl(`${url}/kv/shop%2Fa?ttl=1d`, ...put)).toMatch(/200\n$/);
    expect(await shop.curl(`${url}/kv?prefix=shop/&start=&end=shop/z`)).toMatch(
      /"keys":\[\{"key":"shop\/a"[^{]*200\n$/,
    );
    const follow = await shop.curl(`${url}/kv?prefix=shop/&follow=1`, "--head");
    expect(follow).toMatch(/200\n$/);
    for (const [client, path, ...args] of [
      [shop, "/kv/secret"],
      [shop, "/kv/secret", ...put],
      [shop, "/kv/secret", ...put, "-H", "If-None-Match: *"],
      [shop, "/kv/secret", ...remove],
      [shop, "/kv/../log", "--path-as-is"],
      [shop, "/kv"],
      [shop, "/kv?prefix=shop"],
      [shop, "/kv?prefix=s&follow=1&from=1"],
      [shop, "/kv?prefix=s&wait=1s"],
      [monitor, "/kv/secret?ttl=1d&renew=1", ...put],
      [monitor, "/kv/secret", ...put],
      [monitor, "/kv/secret", ...remove],
    ] as const)
      expect(await client.curl(url + path, "-m", "20", ...args), path).toMatch(
        /Permission denied.*\n403\n$/s,
      );
    for (const path of [
      "/kv/shop/../secret",
      "/kv/shop//../../secret/",
      "/kv/secret/../shop/a",
      "/kv/shop\\a",
    ])
      expect(await shop.curl(url + path, "--path-as-is", ...put), path).toMatch(/%5C.*\n400\n$/s);
    expect(await monitor.curl(`${url}/kv/secret`)).toBe("original\n200\n");
    expect(await shop.curl(`${url}/kv/shop%2Fa`, ...remove)).toMatch(/200\n$/);
    await waitForText(node.process, /"shop" .* was denied .* may not read .*secret/);
    await waitForText(node.process, /"shop" .* asked to delete .*shop\/a/);
  });

  it("needs access to the keys of a lock to use it over HTTP, even as a fence", async () => {
    const httpPort = await freePort();
    const flags = ["--http", `0.0.0.0:${httpPort}`, "--http-tls", "--http-kv"];
    const node = await SecureCluster.startOneNode(...flags);
    const prefixes = ["--prefix", "shop/", "--prefix", "locks/shop/"];
    const holder = clientOf(node, await node.issue("holder", ...prefixes));
    const shop = clientOf(node, await node.issue("shop", "--prefix", "shop/"));
    const monitor = clientOf(node, await node.issue("monitor", "--read-only"));
    const url = `https://127.0.0.1:${httpPort}`;
    await node.process.waitForLine(new RegExp(url.replace("127.0.0.1", ".*")));
    const grant = await holder.curl(`${url}/locks/shop?ttl=600s&wait=20s`, "-i", "-X", "POST");
    const [, idHeader, token] = /(raft-cluster-id: \w+).*"token":(\d+)/is.exec(grant)!;
    expect(await holder.ctl("get", "--prefix", "locks/shop/")).toMatch(
      /^an HTTP client of \S+@\S+, with the certificate "holder"$/m,
    );
    const send = (client: typeof shop, request: string) => {
      const [method, path] = request.split(" ");
      return client.curl(url + path, "-X", method!, "-H", idHeader!);
    };
    const fence = `lock=shop&token=${token}`;
    const allowed = [
      `PUT /kv/shop/a?${fence}`,
      `DELETE /kv/shop/a?${fence}`,
      `PUT /locks/shop?token=${token}`,
      `DELETE /locks/shop?token=${token}`,
      "POST /locks/shop",
    ];
    const denied = /Permission denied.*\n403\n$/s;
    for (const request of allowed) {
      for (const other of [shop, monitor])
        expect(await send(other, request), request).toMatch(denied);
      expect(await send(holder, request), request).toMatch(/\n200\n$/);
    }
    for (const request of ["POST /locks/shop2", `PUT /kv/secret?${fence}`])
      expect(await send(holder, request), request).toMatch(denied);

    // The holder forges the key of an HTTP holder, with a lease to which root has attached a key.
    const root = clientOf(node, await node.issue("root"));
    await root.ctl("del", "--prefix", "locks/");
    const lease = /lease 0*(\w+) granted/.exec(await holder.ctl("lease", "grant", "600"))![1]!;
    await root.ctl("put", "secret", "original", `--lease=${lease}`);
    const forged = [`locks/shop/${lease}`, "an HTTP client of x", `--lease=${lease}`, "-w=json"];
    const revision = /"revision":(\d+)/.exec(await holder.ctl("put", ...forged))![1];
    expect(await send(holder, `DELETE /locks/shop?token=${revision}`)).toMatch(/\n200\n$/);
    expect(await root.ctl("get", "secret")).toContain("original");
  });

  it.each(["-tls1_2", "-tls1_3"])(
    "keeps its limits in a resumed session with %s",
    async (version) => {
      const node = await SecureCluster.startOneNode();
      const { ca, cert, key } = await node.issue("monitor", "--read-only");
      const session = join(node.directory, "session");
      const put = (...flags: string[]) => putWithOpenssl(node, ca, version, ...flags);
      expect(await put("-cert", cert, "-key", key, "-sess_out", session)).toMatch(DENIED);
      // A server that resumes no session is safe too.
      if (existsSync(session)) expect(await put("-sess_in", session)).not.toContain("200 OK");
    },
  );

  it("loses its open connections when it expires", async () => {
    const node = await SecureCluster.startOneNode();
    const root = clientOf(node, await node.issue("root"));
    await root.ctl("put", "a", "before");
    const issued = await node.issue("guest", "--read-only", "--lifetime", "6s");
    const watch = clientOf(node, issued).start("watch", "--rev=1", "a");
    await watch.waitForLine(/before/);
    await until("the certificate has expired", () => Date.now() > Date.parse(issued.expires));
    await waitForText(node.process, /certificate "CN=guest" has expired/);
    await root.ctl("put", "a", "after");
    expect(watch.stdoutLines).not.toContain("after");
    await watch.kill();
  });

  it("streams only the ranges within its prefixes", async () => {
    const node = await SecureCluster.startOneNode();
    const { credentials } = await node.issue("shop", "--prefix", "/shop/", "--read-only");
    await node.fixture.mustRun(["kv", "put", "/shop/a", "1"]);
    const client = new GrpcClient(node.port, credentials);
    onTestFinished(() => client.close());
    const readUpTo = (end: string) => {
      const stream = client.stream("KV/RangeStream");
      stream.end({ key: Buffer.from("/shop/"), range_end: Buffer.from(end) });
      return stream.next();
    };
    expect(await readUpTo("/shop0")).toMatchObject({ range_response: { count: "1" } });
    await expect(readUpTo("/shop1")).rejects.toThrow(DENIED);
  });

  it("cannot take all calls of a server, which others need to renew their leases", async () => {
    const node = await SecureCluster.startOneNode();
    const { credentials } = await node.issue("monitor", "--read-only");
    const flood = new GrpcClient(node.port, credentials);
    onTestFinished(() => flood.close());
    for (let count = 0; count < 5_000; count++) flood.stream("Watch/Watch");
    await expect(flood.call("Maintenance/Status", {})).rejects.toThrow(/too many requests/);
    await waitForText(node.process, /"monitor", which holds 5000 of at most 5000 open calls/);
    await clientOf(node, await node.issue("shop", "--prefix", "/shop/")).grant();
  });

  it("from an operator's CA cannot sign a certificate without limits, or after its revocation", async () => {
    const directory = temporaryDirectory("issuer");
    const pathOf = (file: string) => join(directory, file);
    // This command of OpenSSL 3 marks every certificate as a CA.
    const sign = (name: string, issuer: string | null, alternativeName = `DNS:${name}`) =>
      mustRun("openssl", [
        ...["req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"],
        ...["-subj", `/CN=${name}`, "-addext", `subjectAltName=${alternativeName}`],
        ...["-keyout", pathOf(`${name}.key`), "-out", pathOf(`${name}.crt`)],
        ...(issuer === null
          ? []
          : ["-CA", pathOf(`${issuer}.crt`), "-CAkey", pathOf(`${issuer}.key`)]),
      ]);
    sign("ca", null);
    sign("server", "ca", "IP:127.0.0.1");
    sign("shop", "ca", "URI:raft:limits?prefix=/shop/");
    sign("team", "ca");
    sign("escaped", "shop");
    sign("member", "team");
    const node = await SecureCluster.startOneNode(
      "--tls-cert",
      pathOf("server.crt"),
      "--tls-key",
      pathOf("server.key"),
      "--tls-ca",
      pathOf("ca.crt"),
    );
    const put = (name: string, issuer: string, ...flags: string[]) =>
      putWithOpenssl(
        node,
        pathOf("ca.crt"),
        "-cert",
        pathOf(`${name}.crt`),
        "-key",
        pathOf(`${name}.key`),
        "-cert_chain",
        pathOf(`${issuer}.crt`),
        ...flags,
      );

    expect(await put("shop", "ca")).toMatch(DENIED);
    expect(await put("escaped", "shop")).not.toContain("HTTP/1.1");
    await waitForText(node.process, /signed with the certificate "CN=shop", which has limits/);
    for (const version of ["-tls1_2", "-tls1_3"]) {
      const session = pathOf(`session${version}`);
      expect(await put("member", "team", version, "-sess_out", session)).toContain("200 OK");
      if (existsSync(session))
        expect(await put("member", "team", version, "-sess_in", session)).toContain("200 OK");
    }
    const { stderr } = await node.fixture.run(["key", "revoke", pathOf("team.crt")]);
    const serialNumber = /give its serial number, (\w+)/.exec(stderr)![1]!;
    await node.fixture.mustRun(["key", "revoke", serialNumber]);
    expect(await put("member", "team")).not.toContain("HTTP/1.1");
  });

  it("is not issued for bad input", async () => {
    const { fixture, directory } = await SecureCluster.startOneNode();
    const out = join(directory, "out");
    const refusals: [string[], RegExp][] = [
      [["--prefix", ""], /an empty prefix would allow all keys/],
      [["--prefix", "/a/", "--prefix", ""], /an empty prefix/],
      [["--prefix=", "--prefix", "/a/"], /an empty prefix/],
      [["--prefix", "/"], /nearly all keys.*--all-keys/s],
      [["--prefix", "/a/", "--prefix", "/"], /nearly all keys/],
      [["--prefix"], /requires a value/],
      [["--prefix", "x".repeat(129)], /at most 128 bytes/],
      [["--lifetime", "30"], /with a unit/],
      [["--lifetime", "0d"], /with a unit/],
      [["--lifetime", "11y"], /the maximum is 10y/],
    ];
    for (const [flags, message] of refusals)
      await expectFailure(fixture, ["key", "cert", "app", "--out", out, ...flags], 2, message);
    expect(existsSync(out)).toBe(false);
    await expectFailure(fixture, ["key", "client", "--read-only"], 2, /applies only to 'key cert'/);
    const { stderr } = await fixture.run(["key", "cert", "app", "--out", out, "--prefix", "/app"]);
    expect(stderr).toMatch(/serial number (\w+),[^]* key revoke \1 --cluster \S+\n/);
    expect(stderr).toContain('That includes a key such as "/app2"');
  });
});
