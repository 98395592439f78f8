/** The advice that an operator gets when a machine lacks the key file of the cluster "prod". */
import { copyFileSync, cpSync, mkdirSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it } from "vitest";
import { freePorts } from "../bench/free-ports.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { waitForText, type ProcessFixture, createFixture } from "../support/e2e/cluster-fixture.ts";

const KEY_MISSING = /CLUSTER_KEY_MISSING/;

/** Creates a simulated machine on which only a key file can supply the cluster name. */
function createMachine(neighbor?: ProcessFixture): ProcessFixture {
  return createFixture({
    env: { RAFT_CLUSTER: "", RAFT_TIMEOUT: "20s" },
    ...(neighbor && { sameNetworkAs: neighbor }),
  });
}

function keyPath(fixture: ProcessFixture): string {
  const path = join(fixture.directory, "config", "raft", "raft.key");
  mkdirSync(dirname(path), { recursive: true });
  return path;
}

async function createMachineWithKey(): Promise<ProcessFixture> {
  const fixture = createMachine();
  await fixture.mustRun(["key", "new", "--cluster", "prod", "--key-file", keyPath(fixture)]);
  return fixture;
}

/** Returns the arguments of the first suggested command that has the given name. */
function suggestedArgs(name: string, text: string): string[] {
  const [, args = ""] = new RegExp(`^ +\\S*raft (${name} .*)$`, "m").exec(text) ?? [];
  return args.split(" ");
}

describe("a node that was started without the cluster's key file", () => {
  it("warns that the other nodes require a key", async () => {
    const keyed = await createMachineWithKey();
    const keyless = createMachine(keyed);
    // The nodes of other tests query the default ports that they remember. The warning names only
    // one node, which could then be theirs.
    const ports = (await freePorts(2)).map(String);
    const first = keyed.up(1, "--voters", "1,3", "--port", ports[0]!);
    const third = keyless.up(3, "--voters", "1,3", "--port", ports[1]!);
    await waitForText(
      first,
      /node 3 at .* uses "raft"[^]*it lacks the key file.* Copy .* restart node 3\./,
    );
    await waitForText(
      third,
      /uses "prod"[^]*node 3 lacks the key file.* Copy raft\.key .* restart node 3\./,
    );
    const output = [...first.lines, ...third.lines].join("\n");
    expect(output).not.toMatch(/ up --id \d --cluster (prod|raft)\b/);

    copyFileSync(keyPath(keyed), keyPath(keyless));
    const stop = await keyless.run(["stop", "3", "--timeout", "2s"]);
    expect(stop.stderr).toContain('a node 3 of cluster "raft" is running on this machine');
    expect(stop.stderr).not.toContain("safe to retry");
    await expectFailure(keyless, ["stop"], 2, / stop 3 --cluster raft$/m);
    await keyless.mustRun(suggestedArgs("stop", stop.stderr));
    await third.exited;
    await keyless.restart(3).ready();
    expect(keyless.formatNodeOutput()).not.toContain("storage.other_data_found");
  });
});

describe("a command with a key file, for a cluster without a key", () => {
  it("gives advice that leads to the cluster", async () => {
    const fixture = createMachine();
    await fixture.up(1, "--size", "1", "--cluster", "lab").ready();
    const keyed = createMachine(fixture);
    await keyed.mustRun(["key", "new", "--cluster", "prod", "--key-file", keyPath(keyed)]);
    const status = ["status", "--cluster", "lab", "--timeout", "3s"];
    const specified = await keyed.run([...status, "--key-file", keyPath(keyed)]);
    expect(specified.stderr).toContain("use --key-file off");
    const byVariable = await keyed.run(status, { env: { RAFT_KEY_FILE: keyPath(keyed) } });
    expect(byVariable.stderr).toContain("use --key-file off");
    // That value only restores the search, which finds the same file.
    const { stderr } = await keyed.run([...status, "--key-file", "off"]);
    expect(stderr).toContain(`move ${keyPath(keyed)} away`);
    expect(stderr).not.toContain("--key-file off");
    rmSync(keyPath(keyed));
    await keyed.mustRun(status);
  });
});

describe("raft restore on a machine without the cluster's key file", () => {
  /** Backs up a cluster that has a cluster key and one entry, and stops it. */
  async function backUpAndStopCluster(): Promise<{
    lost: ProcessFixture;
    backup: string;
    restore: string[];
  }> {
    const lost = await createMachineWithKey();
    const backup = join(lost.directory, "backup");
    await lost.up(1, "--size", "1").ready();
    await lost.mustRun(["send", "precious"]);
    await lost.mustRun(["backup", backup]);
    await lost.node(1).stop();
    return { lost, backup, restore: ["restore", backup, "--id", "1"] };
  }

  it("gives the restored cluster its original name", async () => {
    const { lost, restore } = await backUpAndStopCluster();
    const fresh = createMachine(lost);
    await fresh.up(1, "--cluster", "prod").waitForLine(/waiting for nodes 2 and 3/);
    const running = /node 1 \(ana@\S+, [\d.]+\) is already running .*\n.* not been bootstrapped/;
    await expectFailure(fresh, restore, 8, running);
    await fresh.node(1).stop();
    const notEmpty = await expectFailure(fresh, restore, 8, /which has no entries/);
    await fresh.mustRun([...suggestedArgs("wipe", notEmpty), "--yes"]);

    const { stdout, stderr } = await fresh.run(restore);
    expect(stdout).toMatch(/new cluster "prod" \(ID \w+\)\. The node needs a cluster key\./);
    expect(stderr).toMatch(/^warning: no cluster key was found/);
    const up = ["up", ...stdout.match(/--id .*/)![0].split(" ")];
    await expectFailure(fresh, up, 8, KEY_MISSING);
    const withEtcd = [...up, "--etcd", "0.0.0.0:2379"];
    await expectFailure(fresh, withEtcd, 8, KEY_MISSING);
    await fresh.mustRun(["key", "new", "--cluster", "prod", "--key-file", keyPath(fresh)]);
    await fresh.start(up).ready();
    expect(await fresh.mustRun(["log", "--raw"])).toBe("precious\n");

    const withKey = await lost.run([...restore, "--cluster", "trial"]);
    expect(withKey.stdout).toContain(`authenticate with the cluster key in ${keyPath(lost)}.`);
    expect(withKey.stderr).toBe("");
  });

  it.each(["a backup", "a data directory"])(
    "creates a node that serves %s without a key only on request",
    async (kind) => {
      const { lost, backup } = await backUpAndStopCluster();
      const source =
        kind === "a backup" ? backup : join(lost.directory, "state", "raft", "prod", "1");
      const fresh = createMachine(lost);
      const trial = ["--id", "1", "--cluster", "trial"];
      await fresh.mustRun(["restore", source, ...trial]);
      const refusal = await expectFailure(fresh, ["up", ...trial], 8, KEY_MISSING);
      expect(refusal).toMatch(/Copy the key file .*raft\.key, [^]* help security cluster-keys$/m);
      const open = ["up", ...trial, "--key-file", "off"];
      expect(await fresh.mustRun([...open, "--print-systemd-unit"])).toMatch(
        /^ExecStart=.* --key-file off$/m,
      );
      const node = fresh.start(open);
      await node.ready();
      await node.stop();
      await fresh.start(["up", ...trial]).ready();
      expect(await fresh.mustRun(["log", "--raw", "--cluster", "trial"])).toBe("precious\n");
    },
  );

  it("requires a key if the cluster got its key after the first run of the backup", async () => {
    const lost = createMachine();
    const backup = join(lost.directory, "backup");
    await lost.up(1, "--size", "1").ready();
    await lost.mustRun(["backup", backup]);
    const restore = ["restore", backup, "--id", "1", "--cluster"];
    const fresh = createMachine();
    expect(await fresh.run([...restore, "before"])).toMatchObject({ code: 0, stderr: "" });
    await fresh.up(1, "--cluster", "before").ready();
    await lost.node(1).stop();
    await lost.mustRun(["key", "new", "--cluster", "raft", "--key-file", keyPath(lost)]);
    await lost.restart(1).ready();
    await lost.mustRun(["backup", backup]);
    await fresh.mustRun([...restore, "after"]);
    await expectFailure(fresh, ["up", "--id", "1", "--cluster", "after"], 8, KEY_MISSING);
  });

  it('uses the name "raft" and requires a key if the backup has no manifest', async () => {
    const { lost, backup, restore } = await backUpAndStopCluster();
    rmSync(join(backup, "manifest.json"));
    const fresh = createMachine(lost);
    const steps = await fresh.mustRun([...restore, "--ignore-incomplete"]);
    const start = ["up", .../^ +(--id .*)$/m.exec(steps)![1]!.split(" ")];
    expect(start).toEqual(["up", "--id", "1", "--cluster", "raft"]);
    await expectFailure(fresh, start, 8, KEY_MISSING);

    copyFileSync(keyPath(lost), keyPath(fresh));
    const choice = /The node with --id 1 --cluster raft has /;
    await expectFailure(fresh, ["up", "--id", "1"], 8, choice);
    await fresh.start(start).ready();
    expect(await fresh.mustRun(["log", "--raw", "--cluster", "raft"])).toBe("precious\n");
  });
});

describe("a copy of a data directory on a machine without the cluster's key file", () => {
  it("starts neither before nor after a recovery, even if it lacks the hidden files", async () => {
    const lost = await createMachineWithKey();
    const original = join(lost.directory, "data");
    await lost.up(1, "--size", "1", "--data-dir", original).ready();
    await lost.node(1).stop();
    const fresh = createMachine(lost);
    const copy = join(fresh.directory, "copy");
    cpSync(original, copy, { recursive: true, filter: (path) => !/\/\.[^/]*$/.test(path) });
    const flags = ["--cluster", "prod", "--data-dir", copy];
    await expectFailure(fresh, ["up", "--id", "1", ...flags], 8, KEY_MISSING);
    await fresh.mustRun(["recover", "--yes", "--timeout", "1s", ...flags]);
    await expectFailure(fresh, ["up", "--id", "1", ...flags], 8, KEY_MISSING);
  });
});
