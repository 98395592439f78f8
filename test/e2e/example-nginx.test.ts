/** Tests the example `update-nginx.sh` with a real nginx. */

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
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
  return { machine, upstream, update };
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

  it("creates the file that nginx needs to start", async () => {
    const { upstream, update } = await setUp();
    expect((await update(["127.0.0.1:2"])).code).toBe(1);
    expect(upstream.addresses).toEqual(["127.0.0.1:2"]);
  });
});
