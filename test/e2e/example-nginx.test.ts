/** Tests the example `update-nginx.sh` with a real nginx. */

import { chmodSync, chownSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { startInstance, UpstreamFixture } from "../support/e2e/upstream-fixture.ts";
import { writeExecutable } from "../support/programs.ts";

const ADDRESSES = [
  ...["127.0.0.1:1", "127.255.0.199:65535", "0.0.0.0:80", "[::1]:80", "[::]:80", "[fd00::]:80"],
  ...["[2001:DB8::a:7]:80", "[1:2:3:4:5:6:7:8]:80", "[1:2:3:4:5:6::8]:80", "[::ffff:1.2.3.4]:80"],
];
const BAD_VALUES = [
  ...["", "localhost:80", "127.0.0.1", "127.0.0.1:0", "127.0.0.1:65536", "127.0.0.1:80\\n"],
  ...["127.0.0.256:80", "127.0.1:80", "127.0.0.1.1:80", "127.0.0.010:80", " 127.0.0.1:80"],
  ...["::1:80", "[::1]", "[]:80", "[:::]:80", "[1::2::3]:80", "[12345::]:80", "[g::1]:80"],
  ...["[1:2:3:4:5:6:7]:80", "[1:2:3:4:5:6:7::]:80", "[1:2:3:4:5:6:7:8:9]:80", "[:1::2]:80"],
  ...["[1.2.3.4]:80", "[::1.2.3.400]:80", "[fe80::1%eth0]:80", "lab-\\xe4:80", "läb:80", "%s%n"],
  ...["127.0.0.1:80; } #:80", "9".repeat(100_000)],
];

const hasNginx = Bun.which("nginx") !== null;
if (!hasNginx) console.warn("skipped: update-nginx.sh (needs nginx)");

async function setUp() {
  const machine = createFixture();
  const upstream = await UpstreamFixture.create(machine);
  /** Runs the script with the list in which the keys web/0, web/1 and so on have these values. */
  const update = (values: readonly string[], env: Record<string, string> = {}) => {
    const stdin = values.map((value, index) => `web/${index}\t${value}\n`).join("");
    return machine.run([upstream.file], { program: "update-nginx", stdin, env });
  };
  /** Runs the script for another file of the directory, with one instance. */
  const updateFile = (name: string) =>
    machine.run([join(upstream.directory, name)], {
      program: "update-nginx",
      stdin: "api/0\t127.0.0.1:3\n",
    });
  const read = (name: string) => readFileSync(join(upstream.directory, name), "utf8");
  return { machine, upstream, update, updateFile, read };
}

describe.skipIf(!hasNginx)("update-nginx.sh", () => {
  it("accepts IPv4 and IPv6 addresses with a port", async () => {
    const { upstream, update } = await setUp();
    await upstream.start();
    const { code, stderr } = await update(ADDRESSES);
    expect(code, stderr).toBe(0);
    expect(upstream.addresses).toEqual(ADDRESSES);
    expect(readdirSync(upstream.directory)).toEqual(["web.conf"]);
  });

  it("names each key with another value, and serves the other instances", async () => {
    const { upstream, update } = await setUp();
    await upstream.start();
    const address = await startInstance("ana");
    const { code, stderr } = await update([...BAD_VALUES, address]);
    expect(upstream.addresses).toEqual([address]);
    expect(code, stderr).toBe(0);
    expect(stderr.match(/(?<=^Skipped )web\/\d+/gm)).toEqual(BAD_VALUES.map((_, i) => `web/${i}`));
    await upstream.untilServedBy("ana");
    expect((await update([])).code).toBe(0);
    await upstream.untilServedBy(null);
  });

  it("keeps the old file and fails if nginx rejects the configuration", async () => {
    const { upstream, update } = await setUp();
    await upstream.start();
    const before = readFileSync(upstream.file, "utf8");
    writeFileSync(join(upstream.directory, "other.conf"), "mistake;");
    const result = await update(["127.0.0.1:2"]);
    expect(result).toMatchObject({ code: 1, stderr: expect.stringContaining("mistake") });
    expect(readFileSync(upstream.file, "utf8")).toBe(before);
    expect(readdirSync(upstream.directory).toSorted()).toEqual(["other.conf", "web.conf"]);
  });

  it("repeats a failed reload, although the file is unchanged", async () => {
    const { machine, upstream, update } = await setUp();
    await upstream.start();
    const { directory, env } = machine;
    const failingNginx = `#!/bin/sh\n[ "$1" != -s ] && PATH='${env["PATH"]}' exec nginx "$@"\n`;
    writeExecutable(join(directory, "nginx"), failingNginx);
    const address = await startInstance("ana");
    expect((await update([address], { PATH: `${directory}:${env["PATH"]}` })).code).toBe(1);
    expect(upstream.addresses).toEqual([address]);
    expect((await update([address])).code).toBe(0);
    await upstream.untilServedBy("ana");
  });

  it("continues to serve a lone instance after one failed request", async () => {
    const { upstream, update } = await setUp();
    await upstream.start();
    const address = await startInstance("ana");
    await update([address]);
    await upstream.untilServedBy("ana");
    expect(readFileSync(upstream.file, "utf8")).not.toContain("down");
    expect(await upstream.status("/drop")).toBe(502);
    await upstream.untilServedBy("ana");
  });

  it("names a new upstream after its file, and refuses a name that nginx cannot use", async () => {
    const { upstream, updateFile, read } = await setUp();
    await upstream.start();
    expect((await updateFile("api.conf")).code).toBe(0);
    expect(read("api.conf")).toBe("upstream api {\n  server 127.0.0.1:3;\n}\n");
    const refusal = { code: 2, stderr: expect.stringContaining("Cannot name an upstream") };
    expect(await updateFile("my api.conf")).toMatchObject(refusal);
    expect(readdirSync(upstream.directory).toSorted()).toEqual(["api.conf", "web.conf"]);
  });

  it("keeps the upstream's name, the mode and the owner of an existing file", async () => {
    const { upstream, updateFile, read } = await setUp();
    await upstream.start();
    const file = join(upstream.directory, "other.conf");
    writeFileSync(file, "# upstream old\n  upstream api{ server 127.0.0.1:2; }\n");
    chmodSync(file, 0o640);
    if (process.getuid?.() === 0) chownSync(file, 1234, 5678);
    const { mode, uid, gid } = statSync(file);
    expect((await updateFile("other.conf")).code).toBe(0);
    expect(read("other.conf")).toBe("upstream api {\n  server 127.0.0.1:3;\n}\n");
    expect(statSync(file)).toMatchObject({ mode, uid, gid });
  });

  it("keeps the old file and fails if the watch has --json", async () => {
    const { machine, upstream, update } = await setUp();
    await upstream.start();
    await update(["127.0.0.1:2"]);
    const options = { program: "update-nginx", stdin: '{"revision":2,"keys":[]}\n' };
    const failure = { code: 2, stderr: expect.stringContaining("without --json") };
    expect(await machine.run([upstream.file], options)).toMatchObject(failure);
    expect(upstream.addresses).toEqual(["127.0.0.1:2"]);
  });

  it("leaves the first files of two services, although nginx needs both", async () => {
    const { upstream, update, updateFile } = await setUp();
    // nginx takes a missing upstream for a host name. This one is too long for a DNS query.
    const api = "a".repeat(64);
    const site = `server {
      listen unix:${upstream.directory}/.socket;
      location / { proxy_pass http://${api}; }
    }`;
    writeFileSync(join(upstream.directory, "site.conf"), site);
    expect((await update(["127.0.0.1:2"])).stderr).toContain(`not found in upstream "${api}"`);
    expect(upstream.addresses).toEqual(["127.0.0.1:2"]);
    expect((await updateFile(`${api}.conf`)).stderr).not.toContain("[emerg]");
    await upstream.start();
  });

  it("takes a first upstream back if nginx passes without it", async () => {
    const { upstream, updateFile, read } = await setUp();
    await upstream.start();
    const failure = { code: 1, stderr: expect.stringContaining('duplicate upstream "web"') };
    expect(await updateFile("web")).toMatchObject(failure);
    expect(readdirSync(upstream.directory)).toEqual(["web.conf"]);
    writeFileSync(join(upstream.directory, "web"), "");
    expect(await updateFile("web")).toMatchObject(failure);
    expect(read("web")).toBe("");
  });

  it("creates the file that nginx needs to start", async () => {
    const { upstream, update } = await setUp();
    expect((await update(["127.0.0.1:2"])).code).toBe(1);
    expect(upstream.addresses).toEqual(["127.0.0.1:2"]);
  });
});
