/** Tests the etcd port and the HTTP port on IPv6 addresses, with real clients on other machines. */

import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";
import { ETCDCTL } from "../support/etcd/real-etcd.ts";
import { checkInstalled } from "../support/programs.ts";

const POLL = { timeout: 60_000, interval: 500 };
const TLS_FILES = ["--cacert", "ca.crt", "--cert", "app.crt", "--key", "app.key"];

const skipReason =
  noLanReason ?? checkInstalled(ETCDCTL, "etcd-client") ?? checkInstalled("curl", "curl");
if (skipReason !== null) console.warn(`skipped: ports on IPv6 (${skipReason})`);

/** Runs a program in the directory of `host`, and returns all that it prints. */
async function run(host: LanHost, program: string, ...args: string[]): Promise<string> {
  const { stdout, stderr } = await host.run(args, { program, cwd: host.directory });
  return stdout + stderr;
}

/** Creates machines with the addresses fd00:77::N, in addition to their IPv4 addresses. */
async function createMachines(count: number): Promise<[LanHost, LanHost, LanHost, LanHost]> {
  const lan = createLan(count);
  for (const host of lan) await addAddress(host, `fd00:77::${host.id}/64`, "eth0");
  return lan as [LanHost, LanHost, LanHost, LanHost];
}

async function addAddress(host: LanHost, address: string, device: string): Promise<void> {
  expect(await run(host, "ip", "addr", "add", address, "dev", device, "nodad")).toBe("");
}

/** Gives all machines one cluster key, and `client` the files of a certificate. */
async function createCredentials(lan: readonly LanHost[], client: LanHost): Promise<void> {
  const keyFile = join(client.directory, "raft.key");
  await client.mustRun(["key", "new", "--key-file", keyFile]);
  for (const host of lan) host.env["RAFT_KEY_FILE"] = keyFile;
  await client.mustRun(["key", "cert", "app", "--all-keys", "--out", client.directory]);
}

/** Returns the status code of the response, followed by its body. */
async function curl(host: LanHost, ...args: string[]): Promise<string> {
  const output = await run(host, "curl", "-sS", "--noproxy", "*", "-w", "%{http_code}", ...args);
  return output.replace(/^(.*)(\d{3})\s*$/s, "$2 $1");
}

describe.skipIf(skipReason !== null)("ports on IPv6", () => {
  it("serve etcdctl and curl over TLS on machines without IPv4", async () => {
    const lan = await createMachines(4);
    const [first, second, third, client] = lan;
    for (const host of lan) host.setAddressAssigned(false);
    await createCredentials(lan, client);
    // The client has no route to this network, so the member list must leave it out.
    second.joinOtherNetwork("fd00:99::2/64");
    const flags = ["--listen", "::", "--election-timeout", "1s"];
    first.up(1, ...flags, "--etcd", "[::]:2379", "--http", "[::]:8443", "--http-tls");
    second.up(2, ...flags, "--etcd", "[::]:2379", "--http", "0.0.0.0:8080");
    third.up(3, ...flags, "--etcd", "[fd00:77::3]:2379");
    const urls = [1, 2, 3].map((id) => `https://[fd00:77::${id}]:2379`);
    const etcdctl = (...args: string[]) =>
      run(client, ETCDCTL, "--endpoints", urls[0]!, ...TLS_FILES, ...args);
    const healthy = async () =>
      (await etcdctl("endpoint", "health", "--cluster")).match(/^\S+(?= is healthy)/gm)?.toSorted();
    await expect.poll(healthy, POLL).toEqual(urls);
    expect((await etcdctl("member", "list")).match(/https\S+(?=, false)/g)?.toSorted()).toEqual(
      urls,
    );
    expect((await etcdctl("endpoint", "status", "--cluster")).match(/^https/gm)).toHaveLength(3);
    expect(await etcdctl("put", "a", "1")).toBe("OK\n");
    expect(await curl(client, ...TLS_FILES, "https://[fd00:77::1]:8443/log")).toMatch(/^200 /);
    await first.runUntil(
      ["status"],
      /node 2 needs attention[^]*0\.0\.0\.0\s+accepts\s+only\s+IPv4/,
    );
  }, 200_000);

  it("admit only loopback clients to the log, in both families", async () => {
    const [server, client] = await createMachines(2);
    server.up(1, "--size", "1", "--http", "[::]:8080", "--etcd", "[::1]:2379");
    const get = (from: LanHost, host: string, path: string, ...args: string[]) =>
      curl(from, `http://${host}:8080${path}`, ...args);
    await expect.poll(() => get(server, "[::1]", "/log"), POLL).toMatch(/^200 /);
    expect(await get(server, "127.0.0.1", "/log")).toMatch(/^200 /);
    const remote = /^403 .*only from a loopback address/;
    for (const host of ["[fd00:77::1]", server.address]) {
      expect(await get(client, host, "/metrics")).toMatch(/^200 /);
      expect(await get(client, host, "/log", "-H", "Host: [::1]:8080")).toMatch(remote);
    }
    const forwarded = ["-H", "X-Forwarded-For: fd00:77::2"];
    expect(await get(server, "[::1]", "/log", ...forwarded)).toMatch(remote);
    expect(await get(server, "[::1]", "/log", "-H", "Host: evil.test")).toMatch(
      /^403 .*Host header.*Use \[::1\] or localhost/,
    );
    const put = ["http://[::1]:2379/v3/kv/put", "-d", '{"key":"YQ=="}'];
    await expect.poll(() => curl(server, ...put), POLL).toMatch(/^200 /);
    expect(await curl(server, ...put, ...forwarded)).toMatch(remote);
  }, 200_000);

  it("serve both families on [::], and list and log the addresses in that of the client", async () => {
    const lan = await createMachines(2);
    const [server, client] = lan;
    await createCredentials(lan, client);
    const node = server.up(1, "--size", "1", "--etcd", "[::]:2379");
    const url = `https://${server.address}:2379`;
    for (const endpoint of [url, "https://[fd00:77::1]:2379"]) {
      const args = ["--endpoints", endpoint, ...TLS_FILES, "member", "list"];
      await expect
        .poll(() => run(client, ETCDCTL, ...args), POLL)
        .toContain(`, ${endpoint}, false`);
    }
    await curl(client, "--cacert", "ca.crt", `${url}/health`);
    await node.waitForLine(/etcd port rejected .* 10\.77\.0\.2\b/);
  }, 200_000);

  it("are not opened without a key, or on an address of another machine", async () => {
    const [host] = await createMachines(1);
    const errorOf = async (...args: string[]) => (await host.run(args)).stderr;
    expect(await errorOf("up", "--id", "1", "--etcd", "[::]:2379")).toContain(
      "cannot serve [::]:2379 with mutual TLS",
    );
    await createCredentials([host], host);
    expect(await errorOf("http", "[fd00:77::9]:8443", "--http-tls")).toMatch(
      /on \[fd00:77::9\]:8443: this machine does not have[^]* \[::\] for all/,
    );
  });
});
