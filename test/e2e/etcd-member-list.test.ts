/** Tests that real clients on another machine can use every URL in etcd's member list. */

import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { until } from "../support/e2e/cluster-fixture.ts";
import { createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";
import { buildGoProgram, noGoClientReason } from "../support/etcd/go-build.ts";
import { ETCDCTL } from "../support/etcd/real-etcd.ts";
import { checkInstalled } from "../support/programs.ts";
import { certify, writeCredentials } from "../support/service/certificates.ts";

const GO_SOURCE = fileURLToPath(new URL("../support/etcd/go-client.go", import.meta.url));
const TIMEOUT_MS = 60_000;
/** Connects as Patroni does, and then uses and prints each URL that its client has adopted. */
const PATRONI_CLIENT = `
from patroni.dcs.etcd3 import Etcd3
client = Etcd3({"hosts": "etcd1.lab.test:2379", "protocol": "https", "cacert": "ca.pem",
  "cert": "cert.pem", "key": "key.pem", "scope": "s", "name": "n", "ttl": 30, "retry_timeout": 10,
  "patronictl": True})._client
for url in client.machines_cache:
  assert client.http.request("GET", url + "/health").status == 200
  print(url)`;

const skipReason =
  noLanReason ??
  noGoClientReason() ??
  checkInstalled(ETCDCTL, "etcd-client") ??
  checkInstalled("patroni", "patroni");
if (skipReason !== null) console.warn(`skipped: etcd's member list (${skipReason})`);

/** Runs a client, and returns the hosts of the URLs that it prints, in alphabetical order. */
async function hostsUsedBy(host: LanHost, program: string, args: string[]): Promise<string> {
  const { code, stdout, stderr } = await host.run(args, { program, cwd: host.directory });
  if (code !== 0) return `${stdout}${stderr}`;
  return ((stdout + stderr).match(/(?<=^https?:\/\/)[^:]+/gm) ?? []).toSorted().join(" ");
}

function expectHosts(expected: string, list: () => Promise<string>): Promise<void> {
  return expect.poll(list, { timeout: TIMEOUT_MS, interval: 500 }).toBe(expected);
}

describe.skipIf(skipReason !== null)("the member list", () => {
  it("has the names that an operator's certificates cover, also after a renewal", async () => {
    const lan = createLan(4);
    const [first, second, third, client] = lan as [LanHost, LanHost, LanHost, LanHost];
    const goClient = join(client.directory, "go-client");
    await buildGoProgram(GO_SOURCE, goClient);
    const names = Object.fromEntries(lan.map(({ id, address }) => [`etcd${id}.lab.test`, address]));
    const issuer = await certify("root");
    const install = async (host: LanHost, ...hosts: string[]) =>
      writeCredentials(host.directory, await certify(`host${host.id}`, { issuer, hosts }));
    await install(client);
    const keyFile = join(first.directory, "raft.key");
    await first.mustRun(["key", "new", "--key-file", keyFile]);
    for (const host of lan) {
      host.setHostNames(names, 1);
      host.env["RAFT_KEY_FILE"] = keyFile;
    }
    for (const [host, certified] of [
      [first, Object.keys(names).toReversed()],
      [second, ["*.lab.test"]],
      [third, ["other.test"]],
    ] as const) {
      const files = Object.entries(await install(host, ...certified));
      const flags = files.map(([part, path]) => `--tls-${part}=${path}`);
      host.up(host.id, "--etcd", "0.0.0.0:2379", "--election-timeout", "1s", ...flags);
    }
    const etcdctl = () =>
      hostsUsedBy(client, ETCDCTL, [
        ...["--endpoints=etcd1.lab.test:2379", "--cacert=ca.pem", "--cert=cert.pem"],
        ...["--key=key.pem", "endpoint", "health", "--cluster"],
      ]);
    await expectHosts("etcd1.lab.test etcd2.lab.test", etcdctl);
    await first.runUntil(["status"], /^healthy[^]*node 3 needs attention[^]*--etcd-advertise/m);

    await install(third, third.address);
    const all = `${third.address} etcd1.lab.test etcd2.lab.test`;
    await expectHosts(all, etcdctl);
    expect(await hostsUsedBy(client, goClient, ["etcd1.lab.test:2379", "sync"])).toBe(all);
    expect(await hostsUsedBy(client, "/usr/bin/python3", ["-c", PATRONI_CLIENT])).toBe(all);
    expect(await first.mustRun(["status"])).not.toContain("needs attention");
  }, 500_000);

  it("has only addresses on the client's network, and follows their changes", async () => {
    const [first, second, third, client] = createLan(4) as [LanHost, LanHost, LanHost, LanHost];
    for (const host of [first, second, third]) {
      host.bridge("docker0", "172.17.0.1/16");
      host.addNatInterface();
      host.joinOtherNetwork(`192.168.${host.id}.1/24`);
      const address = `${host === third ? third.address : "0.0.0.0"}:2379`;
      host.up(host.id, "--etcd", address, "--etcd-insecure", "--election-timeout", "1s");
    }
    const args = [`--endpoints=${first.address}:2379`, "endpoint", "health", "--cluster"];
    const etcdctl = () => hostsUsedBy(client, ETCDCTL, args);
    await expectHosts("10.77.0.1 10.77.0.2 10.77.0.3", etcdctl);
    second.changeAddress("10.77.0.22");
    await expectHosts("10.77.0.1 10.77.0.22 10.77.0.3", etcdctl);
    third.changeAddress("10.77.0.33");
    await expectHosts("10.77.0.1 10.77.0.22", etcdctl);
    await until("the status names the lost address", async () => {
      const { code, stdout } = await first.run(["status", "--check"]);
      return code === 6 && stdout.includes("no longer has the address 10.77.0.3");
    });
  }, 200_000);
});
