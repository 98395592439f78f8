/** Tests that a node has only the options of its current start, and what its data still decides. */

import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, until, waitForText } from "../support/e2e/cluster-fixture.ts";
import { freePort } from "../support/sockets.ts";

const canMount = spawnSync("unshare", ["--mount", "true"]).status === 0;

/** Creates a machine on which only the options name the cluster. */
function createMachine() {
  return createFixture({ cluster: "lab", env: { RAFT_CLUSTER: "" } });
}

/** Returns a wrapper that mounts an empty disk at `directory`, which only its process can see. */
function withDiskAt(directory: string): readonly string[] {
  return ["unshare", "--mount", "sh", "-c", `mount -t tmpfs none ${directory} && exec "$0" "$@"`];
}

function isOpen(port: string): Promise<boolean> {
  return fetch(`http://127.0.0.1:${port}/version`, { keepalive: false }).then(
    () => true,
    () => false,
  );
}

describe("raft up", () => {
  it("uses no option of the previous start", async () => {
    const fixture = createFixture();
    const [http, etcd] = [String(await freePort()), String(await freePort())];
    await fixture.up(1, "--size", "1", "--http", http, "--etcd", etcd).ready();
    await until("the ports are open", async () => (await isOpen(http)) && isOpen(etcd));
    await fixture.node(1).stop();
    await fixture.up(1).ready();
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    expect([await isOpen(http), await isOpen(etcd)]).toEqual([false, false]);
  });

  it("keeps the node running while the port of a service is in use", async () => {
    // The services must not take the value off for the name of a file.
    const fixture = createFixture({ env: { RAFT_KEY_FILE: "off" } });
    const port = String(await freePort());
    const occupant = Bun.serve({ hostname: "127.0.0.1", port, fetch: () => new Response() });
    onTestFinished(() => occupant.stop(true));
    await waitForText(fixture.up(1, "--size", "1", "--http", port), /EADDRINUSE/);
    await occupant.stop(true);
    await until("the port is open", () => isOpen(port));
  });

  it("brings back a crashed node of --local only for this machine, also after a recovery", async () => {
    const fixture = createFixture();
    await fixture.start(["up", "--local", "3"]).ready();
    await fixture.mustRun(["stop", "2", "--kill"]);
    const expectLoopback = async (): Promise<void> => {
      const node = fixture.start(["up", "--id", "2"], { env: { RAFT_LOOPBACK: "" } });
      await node.waitForLine(/starting node 2 .* on 127\.0\.0\.1:/);
      await node.waitForLine(/node 2 accepts no other machines, .* created with --local/);
    };
    await expectLoopback();
    await fixture.waitUntilHealthy();
    await fixture.mustRun(["stop", "all"]);
    await fixture.mustRun(["recover", "--yes", "--data-dir", fixture.dataDirOf(2)]);
    await expectLoopback();
  });

  it("keeps a node of --local on loopback after a wipe, and with --listen off", async () => {
    const fixture = createFixture();
    const demo = fixture.start(["up", "--local", "2"]);
    await fixture.waitUntilHealthy();
    await demo.stop();
    await fixture.mustRun(["wipe", "2", "--yes"]);
    for (const flags of ["--id 2", "--id 1 --listen off"]) {
      const node = fixture.start(["up", ...flags.split(" ")], { env: { RAFT_LOOPBACK: "" } });
      await node.waitForLine(/node\.started/);
      expect(node.lines.join("\n")).toMatch(/starting node . .* on 127\.0\.0\.1:/);
    }
  });

  it("does not give up a node's key because of a variable", async () => {
    const fixture = createFixture();
    const keyFile = join(fixture.directory, "other.key");
    await fixture.mustRun(["key", "new", "--key-file", keyFile]);
    await fixture.up(1, "--size", "1", "--key-file", keyFile).ready();
    await fixture.node(1).stop();
    const node = fixture.start(["up", "--id", "1"], { env: { RAFT_KEY_FILE: "off" } });
    await node.waitForLine(/CLUSTER_KEY_MISSING|node\.started/);
    expect(node.lines.join("\n")).toContain("CLUSTER_KEY_MISSING");
  });

  it("ends the --etcd-insecure of a systemd unit that is older than the key", async () => {
    const fixture = createFixture();
    const dataDir = join(fixture.directory, "var/lib/raft", fixture.cluster, "1");
    mkdirSync(dataDir, { recursive: true });
    const keyFile = join(fixture.env["XDG_CONFIG_HOME"]!, "raft", "raft.key");
    mkdirSync(join(keyFile, ".."), { recursive: true });
    await fixture.mustRun(["key", "new", "--key-file", keyFile]);
    const flags = ["--data-dir", dataDir, "--etcd", "0.0.0.0:0", "--etcd-insecure"];
    const unit = fixture.up(1, "--size", "1", ...flags);
    await unit.waitForLine(/--etcd-insecure no longer applies/);
    await unit.waitForLine(/kv\.listening.* https:/);
    await unit.stop();
    await fixture.up(1, ...flags, "--key-file", keyFile).waitForLine(/kv\.listening.* http:/);
  });

  it.skipIf(!canMount)("starts no empty node while its disk is not mounted", async () => {
    const fixture = createFixture();
    const disk = join(fixture.directory, "disk");
    mkdirSync(disk);
    const wrapper = withDiskAt(disk);
    const up = ["up", "--id", "1", "--size", "1", "--data-dir", join(disk, "1")];
    await fixture.start(up, { wrapper }).ready();
    await fixture.node(1).stop();
    // A script continues with a relative directory if its `cd` to the disk has failed.
    const relative = [...up.slice(0, -1), "1"];
    for (const args of [up, [...up, "-d"], up.slice(0, -2), ["up", "--id", "2"], relative])
      await expectFailure(fixture, args, 8, /DATA_DIR_MISSING/);
    // A new, empty disk in the same place replaces the old one.
    await fixture.start(up, { wrapper }).ready();
  });

  it("starts an empty node in a directory that the user has deleted, or after a wipe", async () => {
    const fixture = createFixture();
    await fixture.up(1, "--size", "1", "--data-dir", "d").ready();
    await fixture.node(1).stop();
    rmSync(fixture.dataDirOf(1), { recursive: true });
    await fixture.restart(1).ready();
    await fixture.node(1).stop();
    await fixture.mustRun(["wipe", "--data-dir", "d", "--yes"]);
    await fixture.up(1, "--size", "1").ready();
  });

  it("lets commands find a node behind a link, whose data the user may delete by hand", async () => {
    const fixture = createMachine();
    const disk = join(fixture.directory, "disk");
    for (const path of [disk, join(fixture.directory, "state/raft")]) mkdirSync(path);
    symlinkSync(disk, join(fixture.directory, "state/raft/lab"));
    await fixture.up(1, "--size", "1", "--cluster", "lab").ready();
    await fixture.mustRun(["send", "hello"]);
    await fixture.node(1).stop();
    await expectFailure(fixture, ["wipe", "all", "--yes"], 2, /add --data-dir/);
    rmSync(join(disk, "1"), { recursive: true });
    await fixture.restart(1).ready();
  });

  it.skipIf(!canMount)("starts no empty node behind a link to an unmounted disk", async () => {
    const fixture = createMachine();
    const disk = join(fixture.directory, "disk");
    for (const path of [disk, join(fixture.directory, "state/raft")]) mkdirSync(path);
    symlinkSync(disk, join(fixture.directory, "state/raft/lab"));
    const up = ["up", "--id", "1", "--size", "1", "--cluster", "lab"];
    await fixture.start(up, { wrapper: withDiskAt(disk) }).ready();
    await fixture.node(1).stop();
    await expectFailure(fixture, up, 8, /DATA_DIR_MISSING/);
    expect(readdirSync(disk)).toEqual([]);
  });

  it("names the cluster of --local if it starts a node of another one", async () => {
    const fixture = createMachine();
    const demo = fixture.start(["up", "--local", "1"]);
    await demo.ready();
    await waitForText(fixture.up(2), /separate from .* "local"[^]* add --cluster local/);
    await demo.stop();
    await waitForText(fixture.up(1), /separate from .* "local"[^]* add --cluster local/);
  });
});
