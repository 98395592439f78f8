/** Tests `raft kv` against real nodes. package.test.ts runs it between machines that fail. */

import { existsSync, mkdtempSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import type { KvClient } from "../../src/index.ts";
import { childPids, noProcReason } from "../bench/process-use.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, ProcessFixture, sleep, until } from "../support/e2e/cluster-fixture.ts";
import { canTrace, injectSyscallFault } from "../support/e2e/strace.ts";
import { runInTerminal } from "../support/e2e/terminal.ts";

/** A timeout within which even a busy machine starts the store service. */
const PATIENT = { RAFT_TIMEOUT: "20s" };

describe("raft kv", () => {
  // The tests share one cluster, and each uses its own keys.
  let fixture: ProcessFixture;
  let store: KvClient;
  beforeAll(async () => {
    fixture = new ProcessFixture({ env: PATIENT });
    await fixture.bootstrap(1);
    store = (await fixture.client({ timeoutMs: 20_000 })).kv;
  });
  afterAll(() => fixture.end());

  const kv = (...args: string[]) => fixture.run(["kv", ...args]);
  const mustKv = (...args: string[]) => fixture.mustRun(["kv", ...args]);
  const json = async (...args: string[]) =>
    JSON.parse((await kv(...args, "--json")).stdout) as { revision: number };
  const put = async (key: string, value: string) => (await store.put(key, value)).revision;
  const shell = async (script: string) => {
    const wrapper = ["sh", "-c", `raft() { "$0" "$@"; }; ${script}`];
    return fixture.run([], { wrapper });
  };

  it("stores, prints and deletes a key, and exits with 9 if the key does not exist", async () => {
    expect(await mustKv("put", "number", "-5")).toMatch(/^Stored "number" at revision \d+\.\n$/);
    expect(await mustKv("get", "number")).toBe("-5\n");
    expect(await mustKv("delete", "number")).toMatch(/^Deleted "number" at revision \d+\.\n$/);
    const stderr = 'error: the key "number" does not exist\n';
    expect(await kv("get", "number")).toMatchObject({ code: 9, stdout: "", stderr });
    expect(await kv("delete", "number")).toMatchObject({ code: 9, stdout: "", stderr });
  });

  it("selects exactly the keys with a prefix", async () => {
    for (const key of ["app", "app0", "app/b"]) await put(key, "x\ny");
    const revision = await put("app/a", "1");
    expect(await mustKv("get", "--prefix", "app/")).toBe("app/a\t1\napp/b\tx\\ny\n");
    expect(await mustKv("list", "app/")).toBe("app/a\t1\napp/b\tx\\ny\n");
    const first = { key: "app/a", value: "1", revision, createRevision: revision, version: 1 };
    expect(await json("get", "--prefix", "app/a")).toEqual({
      revision,
      keys: [{ ...first, lease: null }],
    });
    expect(await json("delete", "--prefix", "app/")).toEqual({
      deleted: 2,
      revision: revision + 1,
    });
    expect(await mustKv("get", "--prefix", "app/")).toBe("");
  });

  /** Stores 40 keys that fill many pages and any pipe, and returns them in order. */
  async function putLargeKeys(prefix: string, bytes = 100_000) {
    const keys = Array.from({ length: 40 }, (_, i) => `${prefix}${10 + i}`);
    for (const key of keys) await put(key, "x".repeat(bytes));
    onTestFinished(async () => void (await store.delete({ prefix })));
    return keys;
  }

  /** Lists a prefix into a reader that stops after the first byte until `during` has finished. */
  async function listSlowly(args: string, during: () => Promise<unknown>) {
    const directory = mkdtempSync(join(fixture.directory, "list-"));
    const [started, resumed] = [join(directory, "started"), join(directory, "resumed")];
    const wait = `touch ${started}; until [ -e ${resumed} ]; do sleep 0.05; done`;
    const reader = `dd bs=1 count=1 2>/dev/null; ${wait}; cat`;
    const result = shell(`{ raft kv list ${args}; echo "exit code $?" >&2; } | { ${reader}; }`);
    await until("the first byte", () => existsSync(started));
    await during();
    writeFileSync(resumed, "");
    return result;
  }

  it("prints all pages of a list at one revision, although the keys change meanwhile", async () => {
    const keys = await putLargeKeys("pages/");
    const { stdout, stderr } = await listSlowly("pages/ --json", () => store.delete("pages/49"));
    expect(stderr).toBe("exit code 0\n");
    expect(JSON.parse(stdout)).toMatchObject({ keys: keys.map((key) => ({ key })) });
  });

  it("prints a small list whole for a slow reader, although its revision is compacted", async () => {
    const keys = await putLargeKeys("ahead/");
    const { stdout, stderr } = await listSlowly("ahead/", async () => {
      // Nothing shows from outside when the command has fetched the last page.
      await sleep(3_000);
      await store.compact(await put("ahead-later", "x"));
    });
    expect([stdout.split("\n").length - 1, stderr]).toEqual([keys.length, "exit code 0\n"]);
  });

  it("fails after the first pages of a large list if its revision is compacted meanwhile", async () => {
    await putLargeKeys("cut/", 1_000_000);
    const compact = async () => store.compact(await put("cut-later", "x"));
    const text = await listSlowly("cut/", compact);
    const count = text.stdout.split("\n").length - 1;
    expect(text.stderr).toContain(`warning: the list is incomplete, and ends after ${count} key`);
    expect(text.stderr).toMatch(/compacted[^]*Run the command again[^]*exit code 8\n$/);
    const { stdout, stderr } = await listSlowly("cut/ --json", compact);
    const [list, error] = stdout.split("\n");
    expect(() => JSON.parse(list!)).toThrow(SyntaxError);
    expect(JSON.parse(error!)).toMatchObject({ code: "COMPACTED" });
    expect(stderr).toMatch(/exit code 8\n$/);
  });

  it("lists keys without their values with --keys-only", async () => {
    await Promise.all([put("names/a", "1"), put("names/b", "2")]);
    expect(await mustKv("list", "names/", "--keys-only")).toBe("names/a\nnames/b\n");
    expect(await mustKv("list", "names/", "--keys-only", "--json")).toContain(
      '{"key":"names/a","revision":',
    );
  });

  it("lists the keys from --start up to --end, within the prefix", async () => {
    await Promise.all(["due", "due/1", "due/2", "due/3", "due0"].map((key) => put(key, "x")));
    const list = (...args: string[]) => mustKv("list", "due/", "--keys-only", ...args);
    expect(await list("--start", "due/2")).toBe("due/2\ndue/3\n");
    expect(await list("--start", "due/", "--end", "due/2")).toBe("due/1\n");
    expect(await list("--start", "due/3", "--end", "due/1")).toBe("");
    expect(await json("list", "due/", "--limit", "3")).not.toHaveProperty("nextBase64");
    expect(await json("list", "due/", "--limit", "2")).toMatchObject({ next: "due/3" });
  });

  it("continues a list that --limit has cut, at its revision and at any key", async () => {
    const suffixes = ["", "\0", "\n", " $'", "\xef\xbf\xbd", "\xfe", "\xff"];
    const keys = suffixes.map((suffix) => Buffer.from(`-cut/${suffix}`, "latin1"));
    const values = keys.map((_, number) => `${number}`);
    const putAll = () => Promise.all(keys.map((key, number) => store.put(key, `${number}`)));
    const removeAll = () => store.delete({ prefix: "-cut/" });

    await putAll();
    const fromJson: string[] = [];
    for (let options: string[] | null = []; options !== null; await removeAll()) {
      const {
        revision,
        keys: page,
        nextBase64,
      } = JSON.parse(await mustKv("list", "--json", "--limit", "2", ...options, "--", "-cut/")) as {
        revision: number;
        keys: { value: string }[];
        nextBase64?: string;
      };
      fromJson.push(...page.map(({ value }) => value));
      expect(fromJson).toEqual(values.slice(0, fromJson.length));
      options = nextBase64 ? ["--revision", `${revision}`, "--start-base64", nextBase64] : null;
    }
    expect(fromJson).toEqual(values);

    await putAll();
    let text = "";
    for (let options: string | undefined = "--limit 1"; options !== undefined; await removeAll()) {
      const { stdout, stderr } = await shell(`raft kv list ${options} -- -cut/`);
      expect(text).not.toContain(stdout);
      text += stdout;
      options = /^ +(--revision .*)$/m.exec(stderr)?.[1];
    }
    expect(text.match(/(?<=\t).*/g)).toEqual(values);
  });

  it("prints valid JSON if --limit ends a list exactly at the end of a page", async () => {
    const keys = await putLargeKeys("edge/");
    // Three of these values fill a page.
    const expected = { keys: keys.slice(0, 3).map((key) => ({ key })), next: keys[3] };
    expect(await json("list", "edge/", "--limit", "3")).toMatchObject(expected);
  });

  it("suggests --prefix for a key that ends with a slash", async () => {
    await expectFailure(fixture, ["kv", "get", "folder/"], 9, "add --prefix");
    const from = `--from=${await put("folder/", "x")}`;
    const terminal = runInTerminal(fixture, ["kv", "watch", "folder/", from, "--count=1"]);
    await until(terminal.text, () => terminal.text().includes("add --prefix"));
  });

  it("refuses to watch from beyond the next revision, and advises reading the keys", async () => {
    const from = `--from=${(await put("rebuilt", "x")) + 1_000}`;
    const message = /the store is only at revision[^]*start a new watch[^]*kv get/;
    await expectFailure(fixture, ["kv", "watch", "rebuilt", from], 8, message);
  });

  it("changes a key only if the condition holds, and otherwise exits with 10", async () => {
    const { revision } = await json("put", "cas", "one", "--if-absent");
    const current = { value: "one", revision };
    expect(await json("put", "cas", "x", "--if-absent")).toMatchObject({ current });
    expect(await kv("put", "cas", "x", "--if-value", "")).toMatchObject({
      code: 10,
      stderr: expect.stringContaining(`"cas" has the value "one", written at revision ${revision}`),
    });
    await mustKv("put", "cas", "two", "--if-revision", String(revision));
    expect((await kv("delete", "cas", "--if-revision", String(revision))).code).toBe(10);
    await mustKv("delete", "cas", "--if-value", "two");
    expect((await kv("put", "cas", "x", "--if-value", "")).code).toBe(10);
  });

  it("deletes a key after its time to live, although the command has exited", async () => {
    const { revision } = await json("put", "brief", "x", "--ttl", "2s");
    expect(await json("watch", "brief", "--from", `${revision + 1}`, "--count", "1")).toEqual({
      type: "delete",
      key: "brief",
      revision: revision + 1,
    });
  });

  it("frees the lease of a put with a time to live once the key is put again", async () => {
    const refresh = async () => {
      await mustKv("put", "refreshed", "up", "--ttl", "1d");
      return (await store.get("refreshed"))!.lease!;
    };
    const [first, second] = [await refresh(), await refresh()];
    await until("the revocation", async () => (await store.getLease(first)) === null, 60_000);
    expect(await store.get("refreshed")).toMatchObject({ value: "up", lease: second });
  });

  it("reads keys as they were at an earlier revision", async () => {
    const revision = await put("past/a", "old");
    await Promise.all([put("past/a", "new"), put("past/b", "new")]);
    const flag = `--revision=${revision}`;
    expect(await mustKv("get", "past/a", flag)).toBe("old\n");
    expect(await json("list", "past/", flag)).toMatchObject({ revision, keys: [{ value: "old" }] });
    await expectFailure(fixture, ["kv", "get", "past/b", flag], 9, "did not exist at revision");
  });

  it("names a compacted or future revision, and suggests a command that works", async () => {
    const revision = await put("gone", "current");
    await store.compact(revision);
    const [past, future] = [`--revision=${revision - 1}`, `--revision=${revision + 1}`];
    expect(await json("list", past)).toMatchObject({ code: "COMPACTED", oldestRevision: revision });
    expect(await json("get", "gone", future)).toMatchObject({
      code: "FUTURE_REVISION",
      currentRevision: revision,
    });
    const message = await expectFailure(fixture, ["kv", "get", "gone", past], 8, "compacted");
    expect(await fixture.mustRun(/kv get .*/.exec(message)![0].split(" "))).toBe("current\n");
  });

  it("keeps the value if a program names an unknown lease", async () => {
    await put("leased", "kept");
    await expect(store.put("leased", "x", { lease: "12345" })).rejects.toMatchObject({
      code: "LEASE_NOT_FOUND",
      advice: expect.stringMatching(/new lease/),
    });
    expect(await mustKv("get", "leased")).toBe("kept\n");
  });

  it("keeps binary values intact in pipes, and escapes them on a terminal and in JSON", async () => {
    const bytes = Uint8Array.of(0x1b, 0x5b, 0xff, 0, 10);
    writeFileSync(join(fixture.directory, "work", "value"), bytes);
    await put("lines", "a\tb\nc");
    const script = `raft kv put binary - < value && raft kv get binary --raw | cmp - value && test "$(raft kv get lines)" = "$(printf 'a\\tb\\nc')"`;
    expect(await shell(script)).toMatchObject({ code: 0, stderr: "" });
    expect(await json("get", "binary")).toMatchObject({ key: "binary", valueBase64: "G1v/AAo=" });
    const terminal = runInTerminal(fixture, ["kv", "get", "binary"]);
    await until(terminal.text, () => terminal.text() === "\\x1b[\\xff\\x00\\x0a\r\n");
  });

  it("keeps the previous value if the command that is piped into a put fails", async () => {
    await put("piped", "kept");
    expect(await shell("raft kv get absent --raw | raft kv put piped -")).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/standard input is empty[^]*give "" in place of -/),
    });
    expect(await mustKv("get", "piped")).toBe("kept\n");
  });

  it("rejects a value that is too large, and keeps the previous one", async () => {
    const value = "x".repeat(1_572_800);
    await fixture.mustRun(["kv", "put", "large", "-"], { stdin: value });
    for (const bytes of [1_572_864, 2_000_000]) {
      const stdin = new Uint8Array(bytes);
      const { code, stdout } = await fixture.run(["kv", "put", "large", "-", "--json"], { stdin });
      const error = expect.stringMatching(/too large[^]*split/i);
      expect([code, JSON.parse(stdout)]).toEqual([8, { code: "TOO_LARGE", error }]);
    }
    expect(await mustKv("get", "large")).toBe(`${value}\n`);
  });

  it("shows and changes the quota, but not to less than the store holds", async () => {
    expect(await json("quota")).toMatchObject({ quotaBytes: 512e6 });
    for (const key of "abcdef") await put(`quota/${key}`, "x".repeat(1_400_000));
    await expectFailure(fixture, ["kv", "quota", "8MB"], 8, "the store holds more than that");
    await expectFailure(fixture, ["kv", "quota", "3GB"], 2, "from 8MB to 2GiB");
    expect(await json("quota", "2GiB")).toMatchObject({ quotaBytes: 2 ** 31 });
    expect(await mustKv("quota")).toMatch(/^The store holds [\d.]+ MB of 2\.1 GB/);
    await store.delete({ prefix: "quota/" });
    await store.setQuota(512e6);
  });

  it("deletes all keys only after confirmation", async () => {
    await put("/precious", "x");
    for (const prefix of ["", "/"]) {
      const { code, stderr } = await kv("delete", "--prefix", prefix);
      expect([code, stderr]).toEqual([2, expect.stringContaining("permanently delete every key")]);
    }
    expect(await mustKv("get", "/precious")).toBe("x\n");
    await mustKv("delete", "--prefix", "", "--yes");
    expect(await mustKv("get", "--prefix", "")).toBe("");
  });

  it("deletes the snapshots of all state machines only after confirmation", async () => {
    await put("settings", "x");
    expect(await json("delete", "--prefix", "s")).toMatchObject({ deleted: 1 });
    for (const key of ["settings", "snapshots/a/0/0", "snapshots/b/0/0"]) await put(key, "x");
    for (const prefix of ["s", "snapshots/"])
      await expectFailure(fixture, ["kv", "delete", "--prefix", prefix], 2, /your state machines/);
    for (const args of [["se"], ["snapshots/a/"], ["s", "--yes"]])
      expect(await json("delete", "--prefix", ...args)).toMatchObject({ deleted: 1 });
  });

  it("refuses a lone en dash, unless it is marked as text", async () => {
    await put("dash", "old");
    await expectFailure(fixture, ["kv", "put", "dash", "–"], 2, /typographic dash/);
    await expectFailure(fixture, ["backup", "–"], 2, /typographic dash/);
    expect(await mustKv("get", "dash")).toBe("old\n");
    for (const args of [["--", "–"], ["--if-value=–", "—"], ["9 – 17"]]) {
      await mustKv("put", "dash", ...args);
      expect(await mustKv("get", "dash")).toBe(`${args.at(-1)}\n`);
    }
  });

  it("writes a snapshot with defrag", async () => {
    await mustKv("defrag");
    const row = await (await fixture.client()).storeState();
    expect(row).toMatchObject({ snapshot: { bytes: expect.any(Number) } });
  });

  it("reaches the cluster with --peers if multicast does not work", async () => {
    const [address = ""] = /127\.0\.0\.1:\d+/.exec(await fixture.mustRun(["status"]))!;
    const machine = createFixture({ cluster: fixture.cluster, env: PATIENT });
    await machine.mustRun(["kv", "put", "remote", "x", "--peers", address]);
    expect(await store.get("remote")).toMatchObject({ value: "x" });
  });

  it("writes nothing to a cluster with another name", async () => {
    const args = ["kv", "put", "stray", "x", "--cluster", "other", "--timeout", "500ms"];
    await expectFailure(fixture, args, 3, 'cannot reach cluster "other"');
    expect(await store.get("stray")).toBeNull();
  });

  it("ends a watch when its output is closed", async () => {
    const from = await put("pipe", "first");
    const script = `{ raft kv watch pipe --from ${from}; echo "exit $?" >&2; } | head -n 1`;
    let hasEnded = false;
    const running = shell(script).finally(() => (hasEnded = true));
    await until("the watch has ended", async () => (await put("pipe", "later"), hasEnded));
    expect(await running).toMatchObject({
      stdout: `${from}\tput\tpipe\tfirst\n`,
      stderr: "exit 0\n",
    });
  });

  it("ends a watch after --count changes, even within one revision", async () => {
    const from = await put("count/a", "1");
    await put("count/b", "2");
    await mustKv("delete", "--prefix", "count/");
    expect(await mustKv("watch", "--prefix", "count/", "--from", `${from}`, "--count", "3")).toBe(
      `${from}\tput\tcount/a\t1\n${from + 1}\tput\tcount/b\t2\n${from + 2}\tdelete\tcount/a\n`,
    );
  });

  it("fails a watch whose first revision has been compacted", async () => {
    const revision = await put("old", "x");
    await store.compact(revision);
    const { code, stderr } = await kv("watch", "old", "--from", String(revision - 1));
    expect([code, stderr]).toEqual([8, expect.stringContaining(`before revision ${revision}`)]);
  });

  it("resumes a watch after a restart without losing or repeating an event", async () => {
    const from = await put("w/a", "1");
    const watch = fixture.start(["kv", "watch", "--prefix", "w/", "--from", String(from)]);
    await watch.waitForLine(/w\/a/);
    await fixture.node(1).kill();
    await fixture.restart(1).ready();
    await put("w/b", "2");
    await watch.waitForLine(/w\/b/);
    await mustKv("delete", "--prefix", "w/");
    await watch.waitForLine(/delete\tw\/b/);
    expect(await watch.stop("SIGINT")).toBe(130);
    expect(watch.stdoutLines).toEqual([
      `${from}\tput\tw/a\t1`,
      `${from + 1}\tput\tw/b\t2`,
      `${from + 2}\tdelete\tw/a`,
      `${from + 2}\tdelete\tw/b`,
    ]);
  });
});

describe("a lease of the store", () => {
  it("outlives its TTL through renewals that append nothing", async () => {
    const fixture = createFixture({ env: PATIENT });
    await fixture.bootstrap(1);
    const { kv } = await fixture.client({ timeoutMs: 20_000 });
    const { id } = await kv.grantLease(2_000);
    await kv.put("held", "", { lease: id });
    const log = await fixture.mustRun(["log", "--all"]);
    const endMs = performance.now() + 3_000;
    await until("the TTL has passed", async () => {
      await kv.renewLease(id);
      return performance.now() > endMs;
    });
    const stopping = new AbortController();
    const renewals = kv.keepAlive(id, { signal: stopping.signal });
    expect(await fixture.mustRun(["log", "--all"])).toBe(log);
    stopping.abort();
    await renewals;
    await until("the key expires", async () => (await kv.get("held")) === null);
  });
});

describe.runIf(canTrace)("raft kv on a node whose disk is stuck", () => {
  it("exits with 5 for a put, which is later applied once", async () => {
    const fixture = createFixture({ env: PATIENT });
    await fixture.bootstrap(1);
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    const release = await injectSyscallFault(fixture.node(1), "fdatasync", "delay_enter=60000000");
    onTestFinished(release);
    const put = ["kv", "put", "color", "red", "--timeout", "10s"];
    await expectFailure(fixture, put, 5, /may have been applied[^]*raft kv get.* color\n/);
    await release();
    const entry = await fixture.runUntil(["kv", "get", "color", "--json"], /"value":"red"/);
    expect(JSON.parse(entry)).toMatchObject({ version: 2 });
  });
});

describe("raft kv in a cluster with a cluster key", () => {
  it("works with that key or a client key, and with no other", async () => {
    const fixture = createFixture();
    const keyFlag = (name: string) => `--key-file=${join(fixture.directory, name)}.key`;
    await fixture.mustRun(["key", "new", keyFlag("cluster")]);
    await fixture.mustRun(["key", "new", keyFlag("wrong")]);
    await fixture.mustRun(["key", "client", keyFlag("cluster")]);
    await fixture.bootstrap(1, keyFlag("cluster"));
    const user = createFixture({ cluster: fixture.cluster, sameNetworkAs: fixture, env: PATIENT });
    // A client key is enough to create the store.
    await user.mustRun(["kv", "put", "a", "1", keyFlag("client")]);
    await user.mustRun(["kv", "put", "b", "2", keyFlag("cluster")]);
    await Promise.all(
      [
        ["get", "a"],
        ["put", "a", "x"],
        ["delete", "b", keyFlag("wrong")],
      ].map((args) =>
        expectFailure(user, ["kv", ...args, "--timeout", "1s"], 3, "cannot reach cluster"),
      ),
    );
    expect(await user.mustRun(["kv", "list", keyFlag("client")])).toBe("a\t1\nb\t2\n");
  });
});

describe.skipIf(noProcReason())("raft kv in a cluster without a store", () => {
  it("starts no process until the first put, and none remains after the store is deleted", async () => {
    const fixture = createFixture({ env: PATIENT });
    await fixture.bootstrap(1);
    const children = () => childPids(fixture.node(1).pid);
    const watch = fixture.start(["kv", "watch", "color", "--from", "1"]);
    expect(await fixture.mustRun(["kv", "list"])).toBe("");
    await expectFailure(fixture, ["kv", "get", "color"], 9, "does not exist");
    expect(await fixture.mustRun(["kv", "defrag"])).toContain("Wrote no snapshot");
    expect(await (await fixture.client()).storeState()).toMatchObject({ firstCommandIndex: 0 });
    expect(children()).toEqual([]);

    await fixture.mustRun(["kv", "put", "color", "blue"]);
    await watch.waitForLine(/^2\tput\tcolor\tblue$/);
    expect(children()).toHaveLength(1);

    await fixture.mustRun(["kv", "clear", "--yes"]);
    await watch.waitForLine(/start a new watch/);
    expect(await watch.exited).toMatchObject({ code: 8 });
    await fixture.mustRun(["kv", "put", "shape", "round"]);
    expect(await fixture.mustRun(["kv", "list"])).toBe("shape\tround\n");
  });
});

describe("the first put of a cluster", () => {
  it("is the first record of the store, and is stored in 13 bytes", async () => {
    const fixture = createFixture({ env: PATIENT });
    await fixture.bootstrap(1);
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    const entries = await Array.fromAsync((await fixture.client()).log({ from: 2, all: true }));
    expect(entries.map(({ kind, bytes }) => [kind, bytes.length])).toEqual([["command", 13]]);
  });
});

describe("raft kv with raft up --local", () => {
  it("needs no options, and leaves the log unchanged until it is used", async () => {
    const fixture = createFixture({ env: { ...PATIENT, RAFT_CLUSTER: "" } });
    const up = ["up", "--local", "3", "--cluster", fixture.cluster];
    const demo = fixture.start(up);
    await demo.ready();
    expect(await fixture.mustRun(["send", "hello"])).toMatch(/^2 /);
    expect(await fixture.mustRun(["status", "--json"])).toContain('"storeLog":null');
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    expect(await fixture.mustRun(["kv", "get", "color"])).toBe("blue\n");
    expect(await demo.stop("SIGINT")).toBe(130);

    // The existing store is loaded without a request, so that its leases expire.
    await fixture.start(up).waitForLine(/kv\.serving/);
  });
});

describe("raft log on a cluster with only keys", () => {
  it("names the commands that show the keys, until there is an entry", async () => {
    const fixture = createFixture();
    await fixture.bootstrap(1);
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    const log = (...flags: string[]) => fixture.run(["log", "--timeout", "20s", ...flags]);
    const stderr = expect.stringMatching(/No entries[^]* kv list[^]* log --all/);
    expect(await log()).toMatchObject({ code: 0, stdout: "", stderr });
    expect(await log("--json")).toMatchObject({ code: 0, stdout: "", stderr: "" });
    await fixture.start(["log", "--follow"]).waitForLine(/ kv list/);
    await fixture.mustRun(["send", "hello"]);
    expect((await log()).stderr).not.toContain("kv list");
  });
});
