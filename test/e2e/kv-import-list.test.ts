/**
 * Gives `raft kv import` the lists of raft, Consul and etcd, as printed and as people edit them.
 */

import { readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { executable, type ProcessFixture, startCluster } from "../support/e2e/cluster-fixture.ts";
import { until } from "../support/e2e/wait.ts";

const IMPORT = ["kv", "import", "-"];

async function startStore(nodes: number): Promise<ProcessFixture> {
  const fixture = await startCluster(nodes);
  fixture.env["RAFT_TIMEOUT"] = "60s";
  return fixture;
}

function write(fixture: ProcessFixture, contents: string | Uint8Array): string {
  const path = join(fixture.directory, "keys.json");
  writeFileSync(path, contents);
  return path;
}

/** Returns the path of a list that another program has printed. */
function sample(name: string): string {
  return join(import.meta.dirname, "key-lists", name);
}

/** Returns all keys and values, with one character per byte. */
async function readStore(fixture: ProcessFixture): Promise<Record<string, string>> {
  const { entries } = await (await fixture.client()).kv.list();
  const show = (bytes: Uint8Array) => Buffer.from(bytes).toString("latin1");
  return Object.fromEntries(entries.map((each) => [show(each.keyBytes), show(each.valueBytes)]));
}

function listOf(count: number, value = "v"): string {
  const keys = Array.from({ length: count }, (_, n) => ({ key: `k/${n}`, value }));
  return JSON.stringify({ keys });
}

describe("raft kv import of a list", () => {
  it("moves a prefix to another cluster atomically, without leased keys and snapshots", async () => {
    const [source, target] = await Promise.all([startStore(1), startStore(1)]);
    const [from, to] = await Promise.all([source.client(), target.client()]);
    await from.kv.put("app/text", "\ufeffgrün\r\n\u001b\ufffd");
    await from.kv.put("app/empty", "");
    await from.kv.put(Buffer.from("app/\xff", "latin1"), Uint8Array.of(0, 0xfe));
    const contentsOf = async ({ kv }: typeof from) =>
      (await kv.list({ prefix: "app/" })).entries.map((each) => [each.keyBytes, each.valueBytes]);
    const expected = await contentsOf(from);
    await from.kv.put("app/owner", "ana", { ttlMs: 600_000 });
    await from.kv.put("snapshots/counter/0/0", "state");
    await to.kv.put("app/empty", "old");
    await to.kv.put("other", "stays");

    const stdin = await source.mustRun(["kv", "list", "--json"]);
    const { stdout, stderr } = await target.run(IMPORT, { stdin });
    expect(stdout).toMatch(
      /^Imported 3 keys\. .* revision 4\.\nSkipped 1 key with a lease.*\nSkipped 1 key below snapshots/,
    );
    expect(stderr).toBe("");
    expect(await contentsOf(to)).toEqual(expected);
    expect(await to.kv.list()).toMatchObject({ count: 4, revision: 4 });
    const json = await target.mustRun(["kv", "import", write(target, stdin), "--json"]);
    expect(JSON.parse(json)).toEqual({
      keys: 3,
      skipped: { leased: 1, locks: 0, snapshots: 1 },
      droppedFlags: 0,
      transactions: 1,
      revision: 5,
    });
  });

  it("decodes Consul's export, and counts the flags that it drops", async () => {
    const fixture = await startStore(1);
    const path = sample("consul-export.json");
    const text = readFileSync(path, "utf8");
    const stdin = JSON.stringify(JSON.parse(text), ["key", "value"]);
    await expectFailure(fixture, IMPORT, 8, /consul kv export[^]*unchanged[^]*"keys"/, { stdin });
    expect(await fixture.mustRun(["kv", "import", path])).toMatch(
      /^Imported 6 keys.*\nDropped Consul's nonzero flags of 3 keys.*\nDecoded .* base64/,
    );
    expect(await readStore(fixture)).toEqual({
      "app/": "",
      "app/color": "blue",
      "app/empty": "",
      "app/gr\xc3\xbcn": "8080",
      "app/job/.lock": "",
      "app/logo": "\xff\x00\xfe",
    });
  });

  it("decodes etcd's JSON, unless it has no values", async () => {
    const fixture = await startStore(1);
    const importOf = (name: string) => ["kv", "import", sample(name)];
    const { stdout, stderr } = await fixture.run(importOf("etcd-get.json"));
    expect(stdout).toMatch(/^Imported 4 keys.*\nSkipped 1 key with a lease.*\nDecoded .* base64/);
    expect(stderr).toBe("");
    await expectFailure(fixture, importOf("etcd-keys-only.json"), 8, "--keys-only");
    expect(await readStore(fixture)).toEqual({
      "app/color": "blue",
      "app/empty": "",
      "app/gr\xc3\xbcn": "8080",
      "app/\xff": "\xff\x00\xfe",
    });
    const page = await fixture.run(importOf("etcd-limit.json"));
    expect(page.stderr).toMatch(/^warning: the list is only one page/);
  });

  it("imports no lock from a list that jq has cut down to keys and values", async () => {
    const fixture = await startStore(1);
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    const list = await fixture.mustRun(["lock", "job", "--", executable, "kv", "list", "--json"]);
    const { keys } = JSON.parse(list) as { keys: { key: string; value: string }[] };
    const items = keys.map(({ key, value }) => ({ key, value, valueBase64: null }));
    const output = await fixture.mustRun(IMPORT, { stdin: JSON.stringify({ keys: items }) });
    expect(output).toMatch(/^Imported 1 key.*\nSkipped 1 key below locks\//);
    expect(await readStore(fixture)).toEqual({ color: "blue" });
  });

  it("reads a file as Windows saves it, and writes nothing after a mistake", async () => {
    const fixture = await startStore(1);
    const text = '\r\n{\r\n  "keys": [{ "key": "color", "value": "grün" }]\r\n}\r\n';
    const lastIsBad = listOf(300).replace(/,"value":"v"}]}$/, "}]}");
    for (const [contents, message] of [
      [Buffer.from(text, "latin1"), "not valid UTF-8"],
      [lastIsBad, 'item 300 ("k/299") has no value'],
      [text.replace(" }", ', "value": "red" }'), 'item 1 repeats the field "value" in line 3'],
      [listOf(1, "v".repeat(1_600_000)), "Split the value"],
      ["color=blue\n", "kv list --json"],
    ] as const)
      await expectFailure(fixture, ["kv", "import", write(fixture, contents)], 8, message);
    const large = write(fixture, text);
    truncateSync(large, 100_000_001);
    await expectFailure(fixture, ["kv", "import", large], 8, "larger than 100");
    await expectFailure(fixture, IMPORT, 2, "standard input: it is empty");
    await expectFailure(fixture, IMPORT, 2, "regular file", { stdin: new Uint8Array(4_096) });
    expect(await fixture.mustRun(["kv", "list"])).toBe("");

    const utf16 = Buffer.from(`\ufeff${text}`, "utf16le");
    for (const contents of [`\ufeff${text}`, utf16, Buffer.from(utf16).swap16()]) {
      await fixture.mustRun(["kv", "import", write(fixture, contents)]);
      expect(await fixture.mustRun(["kv", "list"])).toBe("color\tgrün\n");
      await fixture.mustRun(["kv", "delete", "color"]);
    }
  });

  it("warns if the list is only one page", async () => {
    const fixture = await startStore(1);
    await fixture.mustRun(IMPORT, { stdin: listOf(2) });
    const stdin = await fixture.mustRun(["kv", "list", "--limit", "1", "--json"]);
    const { stdout, stderr } = await fixture.run(IMPORT, { stdin });
    expect(stdout).toContain("Imported 1 key.");
    expect(stderr).toMatch(/^warning: the list is only one page/);
  });

  it("writes only while an enclosing lock is held", async () => {
    const fixture = await startStore(1);
    const args = ["kv", "import", write(fixture, listOf(128))];
    const env = { RAFT_LOCK: "deploy", RAFT_LOCK_TOKEN: "99" };
    await expectFailure(fixture, args, 8, "Nothing was imported.", { env });
    const output = await fixture.mustRun(["lock", "deploy", "--", executable, ...args]);
    expect(output).toContain("Imported 128 keys");
  });

  it("says how far it came if the store is full, and can then be repeated", async () => {
    const fixture = await startStore(1);
    const { kv } = await fixture.client({ timeoutMs: 30_000 });
    const args = ["kv", "import", write(fixture, listOf(1_280, "v".repeat(10_000)))];
    await kv.setQuota(8e6);
    const error = await expectFailure(fixture, args, 8, /not atomic[^]*kv quota .*SIZE/);
    const { count } = await kv.list({ prefix: "" }, { limit: 0 });
    expect(error).toContain(`Only ${count} of 1280 keys were imported.`);
    await kv.setQuota(64e6);
    expect(await fixture.mustRun(args)).toContain("Imported 1280 keys");
  });

  it.each([
    ["the leader dies", 3],
    ["the user presses Ctrl-C", 1],
  ])("accounts for every key if %s in the middle", async (_, size) => {
    const total = 20_000;
    const fixture = await startStore(size);
    const { kv } = await fixture.client({ timeoutMs: 60_000 });
    const count = async () => (await kv.list({ prefix: "k/" }, { limit: 0 })).count;
    const nodes = fixture.ids.map((id) => fixture.node(id));
    const pauseNodes = () => Promise.all(nodes.map((node) => node.pause()));
    await kv.put("ready", "");
    await pauseNodes();
    const importer = fixture.start(["kv", "import", write(fixture, listOf(total))]);
    // The importer and the nodes take turns, so that the import cannot end before the fault.
    await until(
      "the import has begun",
      async () => {
        await importer.pause();
        for (const node of nodes) node.resume();
        if ((await count()) > 1_024) return true;
        await pauseNodes();
        importer.resume();
        return false;
      },
      60_000,
    );
    expect(await count()).toBeLessThan(total);
    if (size === 1) importer.signal("SIGINT");
    else await fixture.node((await fixture.roles())[0]).kill();
    importer.resume();
    const { code } = await importer.exited;
    if (size === 1) {
      const stderr = importer.stderrLines.join("\n");
      const [, keys = ""] = /(?:At least|Only) (\d+) of 20000 keys/.exec(stderr) ?? [];
      expect(stderr).toContain("It is safe to run the import again.");
      expect(Number(keys)).toBeLessThanOrEqual(await count());
      expect(code).not.toBe(0);
      return;
    }
    expect(code).toBe(0);
    const { entries } = await kv.list({ prefix: "k/" });
    expect(entries.filter(({ version }) => version === 1)).toHaveLength(total);
  });
});
