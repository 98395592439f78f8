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

const ENTRY_BYTES_MAX = 1_048_576;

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
    ["send --timeout -1 x", /invalid value "-1" for --timeout: expected a duration in seconds or/],
    ["send --file=", /--file requires a file name/],
    ["send ", /the entry is empty/],
    ["send a ", /entry 2 is empty/],
    ["log --from 9 --to 3", /--from 9 must not be greater than --to 3/],
    ["stop unknown", /"unknown": expected a node ID from 1 to 999, "leader" or "all"/],
    ["members add", /missing node ID[^]*members add ID/],
    ["retention 30GB 20GB", /"30GB 20GB": specify a size, an age, one of each, or "unlimited"/],
    ["retention all", /"all".* or "unlimited"/],
    ["trim", /--before INDEX is required/],
  ])("exits with code 2 and a clear message for raft %s", async (typed, sentence) => {
    await expectFailure(createFixture(), typed.split(" "), 2, sentence);
  });

  it("reports all invalid options in one error message", async () => {
    const typed = "up --id 0 --size 99 --port 70000 --mtu 12 --peers a/b";
    const said = await expectFailure(
      createFixture(),
      typed.split(" "),
      2,
      /"0" for --id: a node ID must be/,
    );
    expect(said).toMatch(/"99" for --size: .* must be an integer from 1 to 16/);
    expect(said).toMatch(/"70000" for --port: .* must be an integer from 1 to 65535/);
    expect(said).toMatch(/"12" for --mtu: /);
    expect(said).toMatch(/for --peers: "a\/b" is not HOST, HOST:PORT or ID=HOST:PORT/);
  });
});

describe("key files", () => {
  /** Returns a new fixture, a path for a key file in its directory, and the flag for that path. */
  function place() {
    const made = createFixture();
    const path = join(made.directory, "raft.key");
    return { fixture: made, path, keyFlag: ["--key-file", path] };
  }

  it.each<[string, (path: string) => void, RegExp]>([
    ["does not exist", () => {}, /key file \S+raft\.key does not exist/],
    ["cannot be read", (path) => mkdirSync(path), /cannot read the key file/],
    ["contains no key", (path) => writeFileSync(path, "hunter2\n", { mode: 0o600 }), /raft\.key: /],
  ])("exits with code 2 and a clear message if the key file %s", async (_, prepare, sentence) => {
    const { fixture: made, path, keyFlag } = place();
    prepare(path);
    await expectFailure(made, ["up", "--id", "1", ...keyFlag], 2, sentence);
  });

  it("refuses to overwrite a key file, or to use one that all users can read", async () => {
    const { fixture: made, path, keyFlag } = place();
    await made.mustRun(["key", "new", ...keyFlag]);
    const before = readFileSync(path, "utf8");
    await expectFailure(made, ["key", "new", ...keyFlag], 8, /already exists/);
    expect(readFileSync(path, "utf8")).toBe(before);
    chmodSync(path, 0o644);
    const sentence = /every user of this machine has access to it\n.*\n +chmod 600/;
    for (const command of [
      ["up", "--id", "1"],
      ["send", "x"],
    ])
      await expectFailure(made, [...command, ...keyFlag], 8, sentence);
  });

  it("allows appends and reads with a client key, but rejects administrative commands", async () => {
    const { fixture: made, keyFlag } = place();
    await made.mustRun(["key", "new", "--cluster", made.cluster, ...keyFlag]);
    const clients = ["--key-file", (await made.mustRun(["key", "client", ...keyFlag])).trim()];
    await made.bootstrap(3, ...keyFlag);
    await made.mustRun(["send", "-", ...clients], { stdin: "one\ntwo\n" });
    expect(await made.mustRun(["log", "--raw", ...clients])).toBe("one\ntwo\n");
    for (const command of [["status", "--check"], ["leader"], ["bench", "--seconds", "0.1"]])
      await made.mustRun([...command, ...clients]);
    const needsOwn = /a client key[^]* (requires|needs) the cluster key/;
    for (const order of ["stop 1", "transfer-leader", "members remove 1", "up --id 4"])
      await expectFailure(made, [...order.split(" "), ...clients], 8, needsOwn);
    await made.mustRun(["stop", "1", ...keyFlag]);
  });

  it("reports a key mismatch if the key file is replaced while the cluster is running", async () => {
    const { fixture: made, path, keyFlag } = place();
    await made.mustRun(["key", "new", "--cluster", made.cluster, ...keyFlag]);
    await made.bootstrap(3, ...keyFlag);
    await made.mustRun(["send", "before", ...keyFlag]);
    renameSync(path, `${path}.old`);
    await made.mustRun(["key", "new", "--cluster", made.cluster, ...keyFlag]);
    await made.mustRun(["send", "nodes keep their key", "--key-file", `${path}.old`]);
    await expectFailure(made, ["send", "x", ...keyFlag], 3, /uses a different key for cluster/);
    await made.node(3).stop();
    const changed = made.restart(3);
    await changed.waitForLine(/uses a different key for cluster/);
    await changed.stop();
    renameSync(`${path}.old`, path);
    await made.restart(3).ready();
    const log = await made.mustRun(["log", "--raw", "--node", "3", ...keyFlag]);
    expect(log).toBe("before\nnodes keep their key\n");
  });
});

describe("connection and port errors", () => {
  it("reports which side is newer if two executables use different wire protocol versions", async () => {
    const made = createFixture();
    const newWire = ["src/transport/datagram.ts", /(WIRE_VERSION = )\d+/, "$19"] as const;
    const newer = createFixture({
      executable: buildWithPatches(newWire),
      cluster: made.cluster,
      sameNetworkAs: made,
    });
    const [one, two] = [made.up(1), newer.up(2)];
    await one.waitForLine(/127\.0\.0\.1 runs a newer version of raft/);
    await two.waitForLine(/127\.0\.0\.1 runs an older version of raft/);
    await one.kill();
    await expectFailure(
      made,
      ["status"],
      3,
      /Copy the newer raft executable from \S+ to this machine/,
    );
  });

  it("lists the other discovered clusters if the requested cluster is not found", async () => {
    const other = createFixture();
    other.up(1);
    const heard = `Discovered other clusters: "${other.cluster}" \\(waiting for nodes 2 and 3\\)`;
    await expectFailure(createFixture({ sameNetworkAs: other }), ["status"], 3, new RegExp(heard));
  });

  it("exits with code 8 if the given --port is in use, but starts without --port", async () => {
    const socket = await boundSocket();
    onTestFinished(() => void socket.close());
    const { port } = socket.address();
    const made = createFixture();
    const typed = ["up", "--id", "1", "--port", String(port)];
    await expectFailure(made, typed, 8, `cannot listen on UDP port ${port}`);
    const untyped = made.up(1);
    await untyped.waitForLine(/waiting for nodes 2 and 3/);
    expect(await untyped.stop("SIGINT")).toBe(130);
  });
});

describe("commands on a single-node cluster", () => {
  let made: ProcessFixture;
  beforeAll(async () => {
    made = new ProcessFixture();
    await made.bootstrap(1);
  });
  afterAll(() => made.end());

  it("reports that the target of a leadership transfer is already the leader", async () => {
    const { code, stderr } = await made.run(["transfer-leader", "1"]);
    expect([code, stderr]).toEqual([0, "Node 1 is already the leader.\n"]);
  });

  it("rejects an unknown node ID in every command that takes a node ID", async () => {
    const asked: [string, number, RegExp][] = [
      ["stop 9", 8, /node 9 is not a member .*\(member IDs: 1\)/],
      ["log --node 9", 8, /node 9 is not a member .*\(member IDs: 1\)/],
      ["transfer-leader 9", 8, /^error: node 9 is not a member \(member IDs: 1\)/],
      ["members promote 9", 8, /^error: node 9 is not a member/],
      ["members remove 9", 8, /^error: node 9 is not a member/],
      ["members add 9", 4, /node 9 is not connected to the leader; start the node first/],
      ["members replace 9", 4, /node 9 is not connected to the leader; start the node first/],
      ["wipe 9 --yes", 2, /no data for node 9 of cluster \S+ was found on this machine/],
    ];
    await Promise.all(
      asked.map(([words, code, sentence]) => expectFailure(made, words.split(" "), code, sentence)),
    );
  });

  it("appends a 1 MiB input line, and stops with an error at a line one byte longer", async () => {
    const entry = "y".repeat(ENTRY_BYTES_MAX);
    const stdin = `${entry}\n${entry}z\nafter\n`;
    const said = await expectFailure(made, ["send", "-q", "-"], 2, /line 2 exceeds the maximum/, {
      stdin,
    });
    expect(said).toMatch(/of 1048576 bytes\n +The first input line was appended at index \d+\./);
    expect(await made.mustRun(["log", "--raw", "-n", "1"])).toBe(`${entry}\n`);
  });

  it("returns a binary entry unchanged or as base64, and escapes it in text output", async () => {
    const bytes = Uint8Array.from({ length: 256 }, (_, byte) => byte).filter((byte) => byte !== 10);
    await made.mustRun(["send", "-"], { stdin: bytes });
    const [shown] = parseLog(await made.mustRun(["log", "--json", "-n", "1"]));
    expect(shown).not.toHaveProperty("entry");
    expect(Buffer.from(shown?.base64 ?? "", "base64")).toEqual(Buffer.from(bytes));
    const raw = spawnSync(executable, ["log", "--raw", "-n", "1"], { env: made.env });
    expect(raw.stdout).toEqual(Buffer.concat([bytes, Uint8Array.of(10)]));
    expect(await made.mustRun(["log", "-n", "1"])).toMatch(/^\d+ {2}[\x20-\x7e]*\n$/);
  });
});

describe("cluster bootstrap", () => {
  it("rejects appends with exit code 4 and names the missing nodes before the bootstrap", async () => {
    const made = createFixture();
    await made.up(1).waitForLine(/waiting for nodes 2 and 3/);
    await expectFailure(
      made,
      ["send", "x", "--timeout", "1s"],
      4,
      /not appended: cluster .* has not been bootstrapped yet \(node 1 is reachable\)\n +It is safe to retry\.\n +Waiting for nodes 2 and 3/,
    );
    const status = await made.run(["status", "--check"]);
    expect(status.code).toBe(4);
    expect(status.stdout).toMatch(/not bootstrapped: .*\n.*\n\nWaiting for nodes 2 and 3/);
  });

  it("ignores a different --size after the bootstrap, and logs one line about it", async () => {
    const made = await startCluster(1);
    expect(await made.node(1).stop()).toBe(0);
    const again = made.up(1, "--size", "3");
    await again.ready();
    expect(again.lines.filter((line) => /--size/.test(line))).toHaveLength(1);
  });
});
