/**
 * Tests that invalid arguments, unusable key files and missing resources each produce a clear error
 * message and the documented exit code.
 */
import { spawnSync } from "node:child_process";
import { chmodSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { parseLog, expectFailure } from "../support/e2e/assertions.ts";
import {
  startCluster,
  executable,
  ProcessFixture,
  createFixture,
} from "../support/e2e/cluster-fixture.ts";
import { buildWithPatches } from "../support/e2e/patched-build.ts";
import { boundSocket } from "../support/sockets.ts";

const MAX_ENTRY_BYTES = 2_097_152;

describe("an invalid command line", () => {
  it.each<[string, RegExp]>([
    ["sned x", /^error: unknown command "sned"\n {2}Did you mean '\S+ send'\?\n/],
    ["hlep", /Did you mean '\S+ help'\?/],
    ["--jsno", /expected a command, but found the option --jsno/],
    ["members replce 2", /"replce".*\n.*members replace/],
    ["verify nonexistent", /^error: directory "nonexistent" does not exist$/m],
    [`verify ${"x".repeat(300)}`, /^error: cannot access \S+xxx: ENAMETOOLONG: name too long$/m],
    ["verify --data-dir nonexistent", /^error: directory "nonexistent" does not exist$/m],
    ["verify .", /^error: no node data or backup of cluster \S+ was found in \.$/m],
    ["verify one --data-dir two", /as an argument or with --data-dir, not both/],
    ["up --id 1 --data-dir=", /--data-dir requires a directory, but its value is empty/],
    ["up", /--id is required.*--id 1/],
    ["up --id 1 --voters 1,1,2", /"1,1,2" for --voters: node 1 is listed more than once/],
    [
      "up --id 1 --election-timeout 60ms",
      /\(60 ms\) must be at least 3 times --heartbeat-interval \(50 ms\)/,
    ],
    ["up 1", /unexpected argument "1"\n {2}Did you mean '--id 1'\?/],
    ["log -n -3", /^error: invalid value "-3" for --tail: .*\nRun '\S+ log --help' for usage\.\n$/],
    ["send --timeout -1 x", /invalid value "-1" for --timeout: expected a duration with the unit/],
    ["send --file=", /--file requires a file name/],
    ["send ", /the entry is empty/],
    ["send a ", /entry 2 is empty/],
    ["log --from 9 --to 3", /--from 9 must not be greater than --to 3/],
    ["stop unknown", /"unknown": expected a node ID from 1 to 999, "leader" or "all"/],
    ["members add", /missing node ID[^]*members add ID/],
    ["retention 30GB 20GB", /"30GB 20GB": specify a size, an age, one of each, or "unlimited"/],
    ["retention all", /"all".* or "unlimited"/],
    ["trim", /--before INDEX is required/],
  ])("exits with code 2 and a clear error message: raft %s", async (commandLine, message) => {
    await expectFailure(createFixture(), commandLine.split(" "), 2, message);
  });

  it("reports all invalid options in one error message", async () => {
    const commandLine = "up --id 0 --size 99 --port 70000 --mtu 12 --peers a/b";
    const stderr = await expectFailure(
      createFixture(),
      commandLine.split(" "),
      2,
      /"0" for --id: a node ID must be/,
    );
    expect(stderr).toMatch(/"99" for --size: .* must be an integer from 1 to 16/);
    expect(stderr).toMatch(/"70000" for --port: .* must be an integer from 1 to 65535/);
    expect(stderr).toMatch(/"12" for --mtu: /);
    expect(stderr).toMatch(/for --peers: "a\/b" is not HOST, HOST:PORT or ID=HOST:PORT/);
  });

  it.each([
    ["up --id 1", ["a:1", "b:2"]],
    ["up --id 1", ["a:1 b:2"]],
    ["kv get color", ["a:1", "b:2"]],
  ])("mentions commas if %s has the peers %j", async (line, peers) => {
    const { code, stderr } = await createFixture().run([...line.split(" "), "--peers", ...peers]);
    expect(stderr).toContain("with commas");
    expect(code).toBe(2);
  });
});

describe("a command that uses a key file", () => {
  /** Returns a new fixture, a path for a key file in its directory, and the flag for that path. */
  function createKeyFixture() {
    const fixture = createFixture();
    const path = join(fixture.directory, "raft.key");
    return { fixture, path, keyFlag: ["--key-file", path] };
  }

  it.each<[string, (path: string) => void, RegExp]>([
    ["does not exist", () => {}, /key file \S+raft\.key does not exist/],
    ["cannot be read", (path) => mkdirSync(path), /cannot read the key file/],
    ["contains no key", (path) => writeFileSync(path, "hunter2\n", { mode: 0o600 }), /raft\.key: /],
  ])(
    "exits with code 2 and a clear message if the key file is unusable (the file %s)",
    async (_, prepare, message) => {
      const { fixture, path, keyFlag } = createKeyFixture();
      prepare(path);
      await expectFailure(fixture, ["up", "--id", "1", ...keyFlag], 2, message);
    },
  );

  it("refuses to overwrite a key file, or to use one that all users can read", async () => {
    const { fixture, path, keyFlag } = createKeyFixture();
    await fixture.mustRun(["key", "new", ...keyFlag]);
    const before = readFileSync(path, "utf8");
    await expectFailure(fixture, ["key", "new", ...keyFlag], 8, /already exists/);
    expect(readFileSync(path, "utf8")).toBe(before);
    chmodSync(path, 0o644);
    const message = /every user of this machine has access to it\n.*\n +chmod 600/;
    for (const command of [
      ["up", "--id", "1"],
      ["send", "x"],
    ])
      await expectFailure(fixture, [...command, ...keyFlag], 8, message);
  });

  it("can append and read with the restricted client key, but cannot administer the cluster", async () => {
    const { fixture, keyFlag } = createKeyFixture();
    await fixture.mustRun(["key", "new", "--cluster", fixture.cluster, ...keyFlag]);
    const clientKeyFlag = [
      "--key-file",
      (await fixture.mustRun(["key", "client", ...keyFlag])).trim(),
    ];
    await fixture.bootstrap(3, ...keyFlag);
    await fixture.mustRun(["send", "-", ...clientKeyFlag], { stdin: "one\ntwo\n" });
    expect(await fixture.mustRun(["log", "--raw", ...clientKeyFlag])).toBe("one\ntwo\n");
    for (const command of [
      ["status", "--check"],
      ["leader"],
      ["bench", "--seconds", "0.1", "--yes"],
    ])
      await fixture.mustRun([...command, ...clientKeyFlag]);
    const needsClusterKey = /a client key[^]* (requires|needs) the cluster key/;
    for (const commandLine of ["stop 1", "transfer-leader", "members remove 1", "up --id 4"])
      await expectFailure(
        fixture,
        [...commandLine.split(" "), ...clientKeyFlag],
        8,
        needsClusterKey,
      );
    await fixture.mustRun(["stop", "1", ...keyFlag]);
  });

  it("reports a key mismatch if the key file is replaced while the cluster is running", async () => {
    const { fixture, path, keyFlag } = createKeyFixture();
    await fixture.mustRun(["key", "new", "--cluster", fixture.cluster, ...keyFlag]);
    await fixture.bootstrap(3, ...keyFlag);
    await fixture.mustRun(["send", "before", ...keyFlag]);
    renameSync(path, `${path}.old`);
    await fixture.mustRun(["key", "new", "--cluster", fixture.cluster, ...keyFlag]);
    await fixture.mustRun(["send", "nodes keep their cluster key", "--key-file", `${path}.old`]);
    await expectFailure(fixture, ["send", "x", ...keyFlag], 3, /uses a different cluster key for/);
    await fixture.node(3).stop();
    const changed = fixture.restart(3);
    await changed.waitForLine(/uses a different cluster key for/);
    await changed.stop();
    renameSync(`${path}.old`, path);
    await fixture.restart(3).ready();
    const log = await fixture.mustRun(["log", "--raw", "--node", "3", ...keyFlag]);
    expect(log).toBe("before\nnodes keep their cluster key\n");
  });
});

describe("the raft executable", () => {
  it("reports which node is newer if two nodes use different wire protocol versions", async () => {
    const fixture = createFixture();
    const newWire = ["src/network/transport/datagram.ts", /(WIRE_VERSION = )\d+/, "$19"] as const;
    const newer = createFixture({
      executable: buildWithPatches(newWire),
      cluster: fixture.cluster,
      sameNetworkAs: fixture,
    });
    const [oldNode, newNode] = [fixture.up(1), newer.up(2)];
    await oldNode.waitForLine(/127\.0\.0\.1 runs a newer version of raft/);
    await newNode.waitForLine(/127\.0\.0\.1 runs an older version of raft/);
    await newNode.waitForLine(/Use the same executable as it does/);
    expect(await newer.mustRun(["clusters"])).toContain("incompatible (older)");
    await oldNode.kill();
    await expectFailure(
      fixture,
      ["status"],
      3,
      /runs a newer version of raft[^]*Use the same executable as it does/,
    );
  });

  it("lists the other discovered clusters if the requested cluster is not found", async () => {
    const other = createFixture();
    other.up(1);
    const message = `Other clusters were found: "${other.cluster}"`;
    await expectFailure(
      createFixture({ sameNetworkAs: other }),
      ["status"],
      3,
      new RegExp(message),
    );
  });

  it("exits with code 8 if the port given to raft up --port is in use", async () => {
    const socket = await boundSocket();
    onTestFinished(() => void socket.close());
    const { port } = socket.address();
    const fixture = createFixture();
    const commandLine = ["up", "--id", "1", "--port", String(port)];
    await expectFailure(fixture, commandLine, 8, `cannot listen on UDP port ${port}`);
    const node = fixture.up(1);
    await node.waitForLine(/waiting for nodes 2 and 3/);
    expect(await node.stop("SIGINT")).toBe(130);
  });
});

describe("a command on a single-node cluster", () => {
  let fixture: ProcessFixture;
  beforeAll(async () => {
    fixture = new ProcessFixture();
    await fixture.bootstrap(1);
  });
  afterAll(() => fixture.end());

  it("reports that the node is already the leader if asked to transfer leadership to it", async () => {
    const { code, stderr } = await fixture.run(["transfer-leader", "1"]);
    expect([code, stderr]).toEqual([0, "Node 1 is already the leader.\n"]);
  });

  it("fails with a clear error if it is given an unknown node ID", async () => {
    // The timeouts leave room for a busy machine. The commands with 5 s wait for node 9 until then.
    const cases: [string, number, RegExp][] = [
      ["stop 9 --timeout 5s", 8, /node 9 is not a member .*\(member IDs: 1\)/],
      ["log --node 9 --timeout 5s", 8, /node 9 is not a member .*\(member IDs: 1\)/],
      ["transfer-leader 9 --timeout 30s", 8, /^error: node 9 is not a member \(member IDs: 1\)/],
      ["members promote 9 --timeout 30s", 8, /^error: node 9 is not a member/],
      ["members remove 9 --timeout 30s", 8, /^error: node 9 is not a member/],
      [
        "members add 9 --timeout 5s",
        4,
        /node 9 is not connected to the leader; start the node first/,
      ],
      [
        "members replace 9 --timeout 5s",
        4,
        /node 9 is not connected to the leader; start the node first/,
      ],
      ["wipe 9 --yes", 2, /no data for node 9 of cluster \S+ was found on this machine/],
    ];
    await Promise.all(
      cases.map(([commandLine, code, message]) =>
        expectFailure(fixture, commandLine.split(" "), code, message),
      ),
    );
  });

  it("appends an input line of exactly 2 MiB, but fails at a line that is one byte longer", async () => {
    const entry = "y".repeat(MAX_ENTRY_BYTES);
    const stdin = `${entry}\n${entry}z\nafter\n`;
    const stderr = await expectFailure(
      fixture,
      ["send", "-q", "-"],
      2,
      /line 2 exceeds the maximum/,
      {
        stdin,
      },
    );
    expect(stderr).toMatch(/of 2097152 bytes\n +The first input line was appended at index \d+\./);
    expect(await fixture.mustRun(["log", "--raw", "-n", "1"])).toBe(`${entry}\n`);
  });

  it("prints a binary entry unchanged with --raw, as base64 with --json, and escaped by default", async () => {
    const bytes = Uint8Array.from({ length: 256 }, (_, byte) => byte).filter((byte) => byte !== 10);
    await fixture.mustRun(["send", "-"], { stdin: bytes });
    const [logged] = parseLog(await fixture.mustRun(["log", "--json", "-n", "1"]));
    expect(logged).not.toHaveProperty("entry");
    expect(Buffer.from(logged?.base64 ?? "", "base64")).toEqual(Buffer.from(bytes));
    const raw = spawnSync(executable, ["log", "--raw", "-n", "1"], { env: fixture.env });
    expect(raw.stdout).toEqual(Buffer.concat([bytes, Uint8Array.of(10)]));
    expect(await fixture.mustRun(["log", "-n", "1"])).toMatch(/^\d+ {2}[\x20-\x7e]*\n$/);
  });
});

describe("cluster bootstrap", () => {
  it("must finish before raft send can append an entry", async () => {
    const fixture = createFixture();
    await fixture.up(1).waitForLine(/waiting for nodes 2 and 3/);
    await expectFailure(
      fixture,
      ["send", "x", "--timeout", "1s"],
      4,
      /not appended: the cluster has not been bootstrapped yet\n +It is safe to retry\.\n +Waiting for nodes 2 and 3/,
    );
    const status = await fixture.run(["status", "--check"]);
    expect(status.code).toBe(4);
    expect(status.stdout).toMatch(/not bootstrapped: .*\n.*\n\nWaiting for nodes 2 and 3/);
  });

  it("sets the cluster size once, so a different --size is ignored on restart", async () => {
    const fixture = await startCluster(1);
    expect(await fixture.node(1).stop()).toBe(0);
    const restarted = fixture.up(1, "--size", "3");
    await restarted.ready();
    expect(restarted.lines.filter((line) => /--size/.test(line))).toHaveLength(1);
  });
});
