/** Tests that `raft status` notices a node that has lost its etcd port or its HTTP port. */

import { rmSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { createFixture, type ProcessFixture } from "../support/e2e/cluster-fixture.ts";
import { freePort } from "../support/sockets.ts";

/** Waits until the exit code and the output of `raft status --check` match. Returns both. */
async function expectCheck(fixture: ProcessFixture, pattern: RegExp): Promise<string> {
  let text = "";
  const check = async (): Promise<string> => {
    const { code, stdout } = await fixture.run(["status", "--check"]);
    return (text = `${code} ${stdout}`);
  };
  await expect.poll(check, { timeout: 60_000, interval: 200 }).toMatch(pattern);
  return text;
}

const NO_WARNING = /^0 (?![^]*although)/;

describe("a replaced node", () => {
  it("degrades the cluster until it has each port of its predecessor, or turns it off", async () => {
    const fixture = createFixture();
    const [etcd, http] = [await freePort(), await freePort()];
    const etcdFlags = ["--etcd", `0.0.0.0:${etcd}`, "--etcd-insecure"];
    for (const id of [1, 2]) fixture.up(id);
    fixture.up(3, ...etcdFlags, "--http", String(http));
    await expectCheck(fixture, NO_WARNING);
    const client = await fixture.client();
    const countRecords = async () =>
      (await client.status()).reports.flatMap(({ ports }) => ports?.records ?? []).length;
    await expect.poll(countRecords, { timeout: 60_000 }).toBe(6);
    await fixture.node(3).kill();
    rmSync(fixture.dataDirOf(3), { recursive: true });
    await fixture.up(3).waitForLine(/members replace 3/);
    await fixture.mustRun(["members", "replace", "3"]);
    const text = await expectCheck(fixture, /^6 [^]*replaced node lacks a port[^]*no HTTP port/);
    expect(text).toMatch(new RegExp(` up --id 3 .*${etcdFlags.join(" ")}\n`));
    await fixture.node(3).waitForLine(/port_missing.* has no etcd port/);

    await fixture.node(3).stop();
    fixture.up(3, "--etcd", String(etcd), "--http", "off");
    await expectCheck(fixture, /^6 (?![^]*HTTP port)[^]*etcd port only on loopback/);
    await fixture.node(3).stop();
    fixture.up(3, ...etcdFlags);
    await expectCheck(fixture, NO_WARNING);
  });
});

describe("a node that restarts without its port", () => {
  it("degrades the cluster until the port is turned off once", async () => {
    const fixture = createFixture();
    const restart = async (env: Record<string, string>): Promise<void> => {
      if (fixture.ids.length > 0) await fixture.node(1).stop();
      await fixture.start(["up", "--id", "1", "--size", "1"], { env }).ready();
    };
    await restart({ RAFT_ETCD: String(await freePort()) });
    await restart({});
    await expectCheck(
      fixture,
      /^6 [^]*but a node lacks a port[^]*no etcd port, although it had[^]*--etcd off/,
    );
    await restart({ RAFT_ETCD: "off" });
    await restart({});
    await expectCheck(fixture, NO_WARNING);
    const unit = await fixture.mustRun([
      "up",
      "--id",
      "1",
      "--etcd",
      "off",
      "--print-systemd-unit",
    ]);
    expect(unit).toContain(" --etcd off ");
  });
});
