/** Tests `raft key revoke` with the executable, etcdctl and curl. */

import { X509Certificate } from "node:crypto";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { Credentials } from "../../src/service/tls/credentials.ts";
import type { CredentialPaths } from "../../src/service/tls/files.ts";
import { parseKeyFile } from "../../src/network/transport/key-file.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, until, waitForText } from "../support/e2e/cluster-fixture.ts";
import { ETCDCTL } from "../support/etcd/real-etcd.ts";
import { checkInstalled } from "../support/programs.ts";
import {
  certify,
  clientOf,
  KEY_B,
  serverOf,
  writeCredentials,
} from "../support/service/certificates.ts";
import { freePort } from "../support/sockets.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const skipReason = checkInstalled(ETCDCTL, "etcd-client") ?? checkInstalled("curl", "curl");
if (skipReason !== null) console.warn(`skipped: revocation (${skipReason})`);

const flagsOf = ({ ca, cert, key }: CredentialPaths) => [
  "--cacert",
  ca,
  "--cert",
  cert,
  "--key",
  key,
];
const serialOf = ({ cert }: CredentialPaths) =>
  new X509Certificate(readFileSync(cert)).serialNumber.toUpperCase();
const write = (files: Credentials) => writeCredentials(temporaryDirectory("revocation"), files);

/** Creates a machine with a cluster key. */
async function createMachine() {
  const directory = temporaryDirectory("revocation");
  const fixture = createFixture({ env: { XDG_CONFIG_HOME: directory } });
  mkdirSync(join(directory, "raft"));
  const keyFile = join(directory, "raft", "raft.key");
  await fixture.mustRun(["key", "new", "--key-file", keyFile]);
  return {
    ...{ fixture, directory, keyFile },
    issue: async (name: string): Promise<CredentialPaths> =>
      JSON.parse(
        await fixture.mustRun(["key", "cert", name, "--all-keys", "--json", "--out", directory]),
      ),
    revoke: (...args: string[]) => fixture.run(["key", "revoke", "--timeout", "20s", ...args]),
    /** Reports for each port whether it responds to a client with any HTTP status. */
    admits: (files: CredentialPaths, ...ports: number[]) =>
      Promise.all(
        ports.map(async (port) => {
          const args = [
            "--noproxy",
            "*",
            "-s",
            ...flagsOf(files),
            `https://127.0.0.1:${port}/livez`,
          ];
          return (await fixture.run(args, { program: "curl" })).code === 0;
        }),
      ),
  };
}

describe.skipIf(skipReason !== null)("raft key revoke", () => {
  it("shuts one client out of every port, also after a restart without a quorum", async () => {
    const { fixture, issue, revoke, admits } = await createMachine();
    const [first, second, http, standalone] = [
      await freePort(),
      await freePort(),
      await freePort(),
      await freePort(),
    ];
    const ports = [first, second, http, standalone];
    const nodes = [
      fixture.up(1, "--size", "3", "--etcd", `0.0.0.0:${first}`),
      fixture.up(
        2,
        "--size",
        "3",
        "--etcd",
        `0.0.0.0:${second}`,
        "--http",
        `0.0.0.0:${http}`,
        "--http-tls",
      ),
      fixture.up(3, "--size", "3", "--etcd", `0.0.0.0:${await freePort()}`, "--etcd-insecure"),
    ] as const;
    const gateway = fixture.start(["http", `0.0.0.0:${standalone}`, "--http-tls"]);
    const [bad, good, late] = [await issue("bad"), await issue("good"), await issue("late")];
    await fixture.ready();
    await until("all ports serve", async () => (await admits(bad, ...ports)).every(Boolean));
    const etcdctl = (files: CredentialPaths, port: number, ...args: string[]) => [
      ...[`--endpoints=127.0.0.1:${port}`, "--dial-timeout=20s", "--command-timeout=20s"],
      ...[...flagsOf(files), ...args],
    ];
    const put = (value: string) =>
      fixture.mustRun(etcdctl(good, first, "put", "a", value), { program: ETCDCTL });
    const [badWatch, goodWatch] = [bad, good].map((files) =>
      fixture.start(etcdctl(files, second, "watch", "--rev=1", "a"), { program: ETCDCTL }),
    );
    const url = `https://127.0.0.1:${standalone}/log?from=1&follow=1`;
    const follow = fixture.start(["--noproxy", "*", "-sN", ...flagsOf(bad), url], {
      program: "curl",
    });
    await Promise.all([put("before"), fixture.mustRun(["send", "before"])]);
    for (const reader of [badWatch!, goodWatch!, follow]) await reader.waitForLine(/before/);

    expect(await revoke(bad.cert)).toMatchObject({
      code: 0,
      stderr: expect.stringMatching(
        /Revoked the certificate "bad"[^]*nodes 1, 2 and 3[^]*anyone who can reach the etcd port of node 3/,
      ),
    });
    await expectFailure(fixture, ["key", "revoke", serialOf(bad)], 8, /"bad" .* already revoked/);
    expect(await admits(bad, first, second, http)).toEqual([false, false, false]);
    await until("the standalone gateway closes the stream", () => !follow.isRunning);
    expect(await admits(bad, standalone)).toEqual([false]);
    expect(await admits(good, ...ports)).toEqual([true, true, true, true]);
    await put("after");
    await goodWatch!.waitForLine(/after/);
    expect(badWatch!.stdoutLines).not.toContain("after");
    const named = `"bad" \\(serial number ${serialOf(bad)}\\)`;
    await waitForText(nodes[1], RegExp(`etcd port closed 1 connection, because .*${named}`));
    for (const server of [nodes[0], gateway])
      await waitForText(server, RegExp(`rejected a connection .*${named} is revoked`));

    await nodes[0].kill();
    const partial = await revoke(serialOf(late), "--json");
    expect([partial.code, JSON.parse(partial.stdout)]).toMatchObject([
      6,
      {
        revoked: [{ name: "bad" }, { name: null, serial: serialOf(late) }],
        confirmed: [2, 3],
        unconfirmed: [{ id: 1, reason: "it does not respond" }],
      },
    ]);

    for (const running of [badWatch!, goodWatch!, gateway, nodes[2], nodes[1]])
      await running.kill();
    fixture.restart(2);
    await until("node 2 serves without a quorum", async () => {
      const results = await Promise.all([bad, late, good].map((f) => admits(f, second, http)));
      expect(results.slice(0, 2).flat()).not.toContain(true);
      return results[2]!.every(Boolean);
    });
  }, 120_000);

  it("rejects bad input without locking anyone out, and keeps its list in a restore", async () => {
    const { fixture, directory, keyFile, issue, revoke, admits } = await createMachine();
    const port = await freePort();
    const flags = ["--size", "1", "--etcd", `0.0.0.0:${port}`];
    const node = fixture.up(1, ...flags);
    const app = await issue("app");
    const parsed = parseKeyFile(readFileSync(keyFile, "utf8"));
    if (!parsed.ok) throw new Error("the key file is invalid");
    await fixture.mustRun(["key", "client"]);
    await waitForText(node, /has loaded the store/);
    const serial = serialOf(app);
    const expired = write(await clientOf(parsed.key, Date.UTC(2010, 0))).cert;
    const mistakes = [
      [[write(await clientOf(KEY_B)).cert], 8, /not a CA of cluster/],
      [[expired], 8, /expired at[^]*--yes/],
      [[`5${serial.slice(1)}`], 8, /check digits are wrong/],
      [["missing.crt"], 2, /neither a file nor a hexadecimal serial number/],
      [[write(await serverOf(parsed.key)).cert], 8, /not a client's certificate/],
      [[app.ca], 8, /certificate of a CA/],
      [[app.key], 2, /is a private key/],
      [[keyFile], 2, /contains no valid certificate/],
      [[app.cert, "--undo"], 8, /is not revoked/],
      [[app.cert, "--key-file", join(directory, "raft", "client.key")], 8, /is a client key/],
    ] as const;
    for (const [args, code, message] of mistakes)
      await expectFailure(fixture, ["key", "revoke", ...args], code, message);
    expect((await revoke()).stdout).toBe("No certificate is revoked.\n");
    expect(await admits(app, port)).toEqual([true]);

    const { index } = JSON.parse(await fixture.mustRun(["send", "--json", "last restored"]));
    expect((await revoke(serial.toLowerCase().replace(/..\B/g, "$&:"))).code).toBe(0);
    await expectFailure(fixture, ["key", "revoke", app.cert], 8, /already revoked/);
    await waitForText(node, RegExp(`revoked the certificate with the serial number ${serial}`));
    const backup = join(directory, "backup");
    await fixture.mustRun(["backup", backup]);
    await node.stop();
    const restore = [
      "restore",
      backup,
      "--id",
      "1",
      "--to",
      String(index),
      "--data-dir",
      fixture.dataDirOf(1),
    ];
    expect(await fixture.mustRun([...restore, "--save-old", join(directory, "old")])).toMatch(
      /revoked later work again/,
    );
    await waitForText(fixture.up(1, ...flags), /has loaded the store/);
    expect(await admits(app, port)).toEqual([false]);
    expect((await revoke(app.cert, "--undo")).code).toBe(0);
    expect(await admits(app, port)).toEqual([true]);
  }, 120_000);

  it("revokes a certificate of the operator's CA, also on the shared port of --local", async () => {
    const { fixture, directory, revoke, admits } = await createMachine();
    const issuer = await certify("root");
    const issue = async (name: string, ...hosts: string[]) =>
      write(await certify(name, { issuer, hosts }));
    const [server, bad, good] = [
      await issue("server", "127.0.0.1"),
      await issue("bad"),
      await issue("good"),
    ];
    const [etcd, http] = [await freePort(), await freePort()];
    fixture.start([
      ...["up", "--local", "2", "--data-dir", join(directory, "data")],
      ...["--etcd", `0.0.0.0:${etcd}`, "--http", `0.0.0.0:${http}`, "--http-tls"],
      ...["--tls-cert", server.cert, "--tls-key", server.key, "--tls-ca", server.ca],
    ]);
    await until("both ports serve", async () => (await admits(bad, etcd, http)).every(Boolean));
    expect(await revoke(bad.cert)).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('from "CN=root"'),
    });
    expect([await admits(bad, etcd, http), await admits(good, etcd, http)]).toEqual([
      [false, false],
      [true, true],
    ]);
  }, 120_000);
});
