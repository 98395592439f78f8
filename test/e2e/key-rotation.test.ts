/** A key rotation preserves the key file's attributes and keeps long-running clients working. */
import { execSync, spawnSync } from "node:child_process";
import * as fs from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { lockOwnerPid } from "../../src/base/os/process.ts";
import { openRealDisk } from "../../src/base/os/real-disk.ts";
import { freePorts } from "../bench/free-ports.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { until, createFixture } from "../support/e2e/cluster-fixture.ts";

const isRoot = process.getuid?.() === 0;
if (!isRoot) console.warn("skipped: files of another user (needs root)");
const canMount = spawnSync("unshare", ["-m", "true"]).status === 0;
if (!canMount) console.warn("skipped: a read-only mount (needs root and unshare)");

const OTHER_UID = 4_242;
const OTHER_GID = 4_343;

function attributesOf(path: string): string {
  const { uid, gid, mode } = fs.statSync(path);
  return `${uid}:${gid} ${(mode & 0o777).toString(8)}`;
}

describe("key rotation", () => {
  it("preserves the key file's read-only mode and any links to the file", async () => {
    const fixture = createFixture();
    const path = join(fixture.directory, "raft.key");
    await fixture.mustRun(["key", "new", "--key-file", path]);
    fs.chmodSync(path, 0o440);
    fs.symlinkSync(path, `${path}.symbolic`);
    fs.linkSync(path, `${path}.hard`);
    const before = attributesOf(path);
    await fixture.mustRun(["key", "rotate", "--key-file", `${path}.symbolic`]);
    expect(fs.lstatSync(`${path}.symbolic`).isSymbolicLink()).toBe(true);
    expect(fs.readFileSync(`${path}.hard`, "utf8")).toMatch(/\nprevious \w{64} /);
    expect(attributesOf(path)).toBe(before);
  });

  it("does not make the members report the key that a node had before its restart", async () => {
    const fixture = createFixture();
    await fixture.mustRun(["key", "new", "--key-file", "raft.key"]);
    const run = (...args: string[]) => fixture.mustRun([...args, "--key-file", "raft.key"]);
    await fixture.bootstrap(3, "--key-file", "raft.key");
    await run("key", "rotate");
    await run("key", "rotate", "--finish");
    await fixture.node(3).stop();
    await fixture.restart(3).ready();
    // A node reports a problem only after it has lasted for 2 s.
    await until("node 3 has run for 5 s", async () => {
      const { nodes } = JSON.parse(await run("status", "--json")) as {
        nodes: { id: number; uptimeS: number | null }[];
      };
      return nodes.some(({ id, uptimeS }) => id === 3 && (uptimeS ?? 0) >= 5);
    });
    expect(await run("status")).not.toContain("different cluster key");
  });

  it("keeps long-running clients working while a cluster key is added and later replaced", async () => {
    const fixture = createFixture();
    const [nodeConfigDir = "", clientConfigDir = ""] = ["config", "clients"].map((name) => {
      fs.mkdirSync(join(fixture.directory, name, "raft"), { recursive: true });
      return join(fixture.directory, name, "raft");
    });
    const withClientKey = { env: { XDG_CONFIG_HOME: join(fixture.directory, "clients") } };
    const [port, nodePort] = await freePorts(2);
    await fixture.bootstrap(1, "--http", String(nodePort));
    const follower = fixture.start(["log", "-f", "--raw"], withClientKey);
    const sender = fixture.start(["send", "--timeout", "30s", "-"], withClientKey);
    fixture.start(["http", String(port)], withClientKey);
    const script = ["sh", "-c", "echo started; exec cat"];
    const holder = fixture.start(["lock", "--ttl", "120s", "service", "--", ...script]);
    await holder.waitForLine(/^started$/);

    const expectWorking = async (phase: string): Promise<void> => {
      sender.write(`${phase} by send\n`);
      const request = { method: "POST", body: `${phase} by http\n` };
      for (const gateway of [port, nodePort]) {
        const post = () => fetch(`http://127.0.0.1:${gateway}/log`, request).catch(() => null);
        await until("the gateway appends", async () => (await post())?.ok);
      }
      for (const via of ["send", "http"]) await follower.waitForLine(RegExp(`${phase} by ${via}`));
    };
    await expectWorking("no key");
    for (const phase of ["first key", "second key"]) {
      const path = join(nodeConfigDir, "raft.key");
      await fixture.mustRun(["key", "rotate", "--key-file", path]);
      await fixture.mustRun(["key", "client"]);
      fs.copyFileSync(join(nodeConfigDir, "client.key"), join(clientConfigDir, "raft.key"));
      await fixture.mustRun(["key", "rotate", "--finish"]);
      const [fingerprint] = /\w{8}$/m.exec(await fixture.mustRun(["key", "show"]))!;
      await fixture.node(1).waitForLine(RegExp(`accepts only the cluster key ${fingerprint}`));
      await expectWorking(phase);
    }
    // The lock holder can release its lock only if it has loaded the new keys.
    holder.end();
    expect((await holder.exited).code).toBe(0);
    await fixture.mustRun(["lock", "--no-wait", "service", "--", "true"]);
  });
});

describe("raft key rotate, if the key file names another cluster", () => {
  const OWN = ["--cluster", "test", "--key-file", "own.key"];

  /** Starts a rotation on the cluster "test", whose key file names the fixture's cluster. */
  async function startRotation() {
    const fixture = createFixture();
    const pathOf = (name: string) => join(fixture.directory, "work", name);
    await fixture.mustRun(["key", "new", "--key-file", "own.key"]);
    fs.copyFileSync(pathOf("own.key"), pathOf("other.key"));
    // With two members, this machine stores addresses that the check of the other name also dials.
    for (const id of [5, 6]) fixture.up(id, "--voters", "5,6", ...OWN);
    await fixture.ready();
    await fixture.mustRun(["key", "rotate", "--key-file", "own.key"]);
    return { fixture, pathOf };
  }

  it("starts only under the name in the file", async () => {
    const fixture = createFixture();
    const path = (await fixture.mustRun(["key", "new", "--key-file", "own.key"])).trim();
    const before = fs.readFileSync(path, "utf8");
    const advice = `key rotate --cluster ${fixture.cluster} --key-file ${path}`;
    await expectFailure(fixture, ["key", "rotate", ...OWN], 8, advice);
    expect(fs.readFileSync(path, "utf8")).toBe(before);
  });

  it("does not finish until the members of that cluster have the new key too", async () => {
    const { fixture, pathOf } = await startRotation();
    await fixture.up(1, "--size", "1", "--key-file", "other.key").ready();
    const rotating = fs.readFileSync(pathOf("own.key"), "utf8");
    const peers = ["--peers", "127.0.0.1"];
    const refusal = `"${fixture.cluster}" also uses [^]*node 1 does not have the new key`;
    for (const flags of [OWN, [...OWN, ...peers]])
      await expectFailure(fixture, ["key", "rotate", "--finish", ...flags], 8, new RegExp(refusal));
    expect(fs.readFileSync(pathOf("own.key"), "utf8")).toBe(rotating);
    fs.writeFileSync(pathOf("other.key"), rotating);
    await fixture.runUntil(["key", "rotate", "--finish", ...OWN], 0);
    await fixture.mustRun(["send", "hello", "--key-file", "own.key"]);
  });

  it("warns and finishes if that cluster is stopped, and its name runs with another key", async () => {
    const { fixture } = await startRotation();
    await fixture.up(1, "--size", "1", "--key-file", "other.key").ready();
    await fixture.node(1).stop();
    const neighbor = createFixture({ cluster: fixture.cluster, sameNetworkAs: fixture });
    await neighbor.mustRun(["key", "new", "--key-file", "raft.key"]);
    await neighbor.up(7, "--voters", "7", "--key-file", "raft.key").ready();
    const { code, stderr } = await fixture.run(["key", "rotate", "--finish", ...OWN]);
    expect([code, stderr]).toEqual([0, expect.stringMatching(/^warning: .* was not checked/)]);
  });
});

describe.skipIf(!canMount)("a key file on a read-only mount", () => {
  it("is refused if every user has access to it", async () => {
    const fixture = createFixture();
    const path = join(fixture.directory, "raft.key");
    await fixture.mustRun(["key", "new", "--key-file", path]);
    const script = `mount --bind -o ro '${path}' '${path}' && exec "$0" "$@"`;
    const options = { wrapper: ["unshare", "-m", "sh", "-c", script] };
    await fixture.mustRun(["key", "show", "--key-file", path], options);
    fs.chmodSync(path, 0o644);
    const { code, stderr } = await fixture.run(["up", "--id", "1", "--key-file", path], options);
    expect(stderr).toMatch(/every user of this machine[^]*mounted read-only[^]*chmod 600/);
    expect(code).toBe(8);
  });
});

describe.skipIf(!isRoot)("commands run as root", () => {
  it("preserve the owner of the cluster key file, and give the client key file the same owner", async () => {
    const fixture = createFixture();
    const path = join(fixture.directory, "raft.key");
    const key = (...args: string[]) => fixture.mustRun(["key", ...args, "--key-file", path]);
    await key("new");
    fs.chownSync(path, OTHER_UID, OTHER_GID);
    fs.chmodSync(path, 0o640);
    await key("client");
    await key("rotate");
    await key("client");
    for (const name of ["raft.key", "client.key"])
      expect(attributesOf(join(fixture.directory, name))).toBe(`${OTHER_UID}:${OTHER_GID} 640`);
  });

  it("leave no root-owned file in another user's directory", async () => {
    const fixture = createFixture();
    const home = join(fixture.directory, "home");
    fs.mkdirSync(home);
    fs.chownSync(home, OTHER_UID, OTHER_GID);
    const data = ["--data-dir", join(home, "data", "1")];
    const run = async (...args: string[]): Promise<void> => {
      await fixture.mustRun(args);
      const names = fs.readdirSync(home, { recursive: true, encoding: "utf8" });
      const others = names.filter((name) => {
        // A running node may have renamed a temporary file by now.
        const stats = fs.statSync(join(home, name), { throwIfNoEntry: false });
        return stats !== undefined && stats.uid !== OTHER_UID;
      });
      expect(others, args.join(" ")).toEqual([]);
    };
    await run("key", "new", "--key-file", join(home, "raft.key"));
    await fixture.bootstrap(1, ...data);
    await run("backup", join(home, "backups", "raft"));
    await fixture.node(1).stop();
    await run("recover", "--yes", ...data);
    await run("verify", ...data);
    await run("wipe", "--yes", ...data);
    await run("restore", join(home, "backups", "raft"), "--id", "1", ...data);
  });

  it.each(["an empty file", "a device"])(
    "do not write a key through a symbolic link in another user's directory (target: %s)",
    async (kind) => {
      const fixture = createFixture();
      const [home = "", target = ""] = ["home", "target"].map((name) =>
        join(fixture.directory, name),
      );
      fs.mkdirSync(home);
      fs.chownSync(home, OTHER_UID, OTHER_GID);
      // Device 1,3 is /dev/null on Linux. If mknod is not permitted, the test uses a FIFO instead.
      if (kind === "an empty file") fs.writeFileSync(target, "");
      else
        execSync(`mknod target c 1 3 || mkfifo target`, { cwd: fixture.directory, stdio: "pipe" });
      fs.chmodSync(target, 0o666);
      const link = join(home, "raft.key");
      fs.symlinkSync(target, link);
      const { stderr } = await fixture.run(["key", "rotate", "--key-file", link]);
      expect([attributesOf(target), fs.statSync(target).size]).toEqual(["0:0 666", 0]);
      expect(stderr).toContain(
        kind === "a device" ? "not a regular file" : "does not contain a raft key",
      );
    },
  );

  it("do not follow symbolic links that another user could have planted in a data directory", async () => {
    const fixture = createFixture();
    await fixture.bootstrap(1);
    const data = join(fixture.directory, "data");
    fs.mkdirSync(data);
    fs.chownSync(data, OTHER_UID, OTHER_GID);
    const lock = join(fixture.dataDirOf(1), "lock");
    fs.symlinkSync(lock, join(data, "link"));
    expect(() => openRealDisk(data, false).open("link", false)).toThrow(/a symbolic link/);
    if (process.platform !== "linux") return;
    expect([lock, join(data, "link")].map(lockOwnerPid)).toEqual([fixture.node(1).pid, null]);
  });

  it("do not write a key to a file or symbolic link planted by another user", async () => {
    const fixture = createFixture();
    fs.chmodSync(fixture.directory, 0o1777);
    const planted = join(fixture.directory, "raft.key");
    fs.writeFileSync(planted, "");
    fs.chownSync(planted, OTHER_UID, OTHER_GID);
    await expectFailure(fixture, ["key", "rotate", "--key-file", planted], 8, "refusing to write");
    expect(fs.statSync(planted).size).toBe(0);

    await fixture.bootstrap(1);
    await fixture.node(1).stop();
    fs.chownSync(fixture.dataDirOf(1), OTHER_UID, OTHER_GID);
    const target = join(fixture.directory, "target");
    fs.symlinkSync(target, join(fixture.dataDirOf(1), "wiping"));
    await fixture.run(["wipe", "--yes"]);
    expect(fs.existsSync(target)).toBe(false);
  });
});
