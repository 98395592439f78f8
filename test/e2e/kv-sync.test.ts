/** Keeps settings in a file, with `raft kv export` and `raft kv import --sync`. */

import { readFileSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { executable, type ProcessFixture, startCluster } from "../support/e2e/cluster-fixture.ts";
import { runInTerminal } from "../support/e2e/terminal.ts";
import { until } from "../support/e2e/wait.ts";
import { partsOf, readDocument, sectionOf } from "../support/guides.ts";

type Settings = Record<string, string>;

function listOf(settings: Settings, more: object = {}): string {
  const keys = Object.entries(settings).map(([key, value]) => ({ key, value }));
  return JSON.stringify({ keys, ...more });
}

function numbered(count: number, value: string): Settings {
  return Object.fromEntries(Array.from({ length: count }, (_, n) => [`app/${n}`, value]));
}

/** Starts a store that has `settings`. */
async function startStore(settings: Settings) {
  const fixture = await startCluster(1);
  fixture.env["RAFT_TIMEOUT"] = "60s";
  const { kv } = await fixture.client({ timeoutMs: 60_000 });
  await Promise.all(Object.entries(settings).map(([key, value]) => kv.put(key, value)));
  const path = join(fixture.directory, "app.json");
  /** Writes the file, and returns the command that makes "app/" equal to it. */
  const sync = (contents: Settings | string, ...options: string[]): string[] => {
    writeFileSync(path, typeof contents === "string" ? contents : listOf(contents));
    return ["kv", "import", path, "--sync", "app/", ...options];
  };
  const read = async (): Promise<Settings> =>
    Object.fromEntries((await kv.list()).entries.map(({ key, value }) => [key, value]));
  return { fixture, kv, path, sync, read };
}

/**
 * Runs `raft kv COMMAND` between the read and the write of a sync. The sync must have a difference
 * that does not fit into a pipe, because it then waits for the pipe's reader.
 *
 * @returns The standard error of the sync, followed by its exit code.
 */
async function runAround(
  fixture: ProcessFixture,
  sync: string[],
  command: string,
): Promise<string> {
  const reader = `head -c 1 && "$0" kv ${command} && cat`;
  const script = `{ "$0" "$@" --show-values; echo "exit $?" >&2; } | { ${reader}; } > /dev/null`;
  return (await fixture.run(["-c", script, executable, ...sync], { program: "sh" })).stderr;
}

describe("raft kv import --sync", () => {
  it("does the guide's job, and writes only the difference in one revision", async () => {
    const settings = { "app/color": "blue", "app/old": "1", "app/same": "2", app2: "3" };
    const { fixture, kv, path, read } = await startStore(settings);
    await kv.put("app/owner", "ana", { ttlMs: 600_000 });
    const { directory: cwd, env } = fixture;
    env["PATH"] = `${cwd}:${env["PATH"]}`;
    symlinkSync(executable, join(cwd, "raft"));
    const section = sectionOf(readDocument("src/docs/kv.md"), "Keys as text");
    const [save, review, apply] = partsOf(section).codeBlocks.flatMap(({ lines }) =>
      lines.filter(Boolean).map((line) => () => fixture.run(["-c", line], { program: "sh", cwd })),
    );
    expect((await save!()).stderr).toContain("left out 1 key with a lease");
    expect(await review!()).toMatchObject({ code: 0, stdout: expect.stringContaining("match") });

    const edited = readFileSync(path, "utf8").replace("blue", "red").replace("app/old", "app/new");
    writeFileSync(path, edited);
    const { revision } = await kv.list();
    const difference = "~ app/color\n+ app/new\n- app/old\n";
    // A script under `set -e` must reach the next line.
    expect(await review!()).toMatchObject({
      code: 0,
      stdout: `${difference}The import would create 1 key, update 1 and delete 1. Nothing was changed.\n`,
    });
    expect(await apply!()).toMatchObject({
      code: 0,
      stdout: `${difference}Created 1 key, updated 1 and deleted 1. The store is at revision ${revision + 2}.\n`,
    });
    expect(await read()).toMatchObject({ "app/owner": "ana", app2: "3" });
    expect(await kv.get("app/same")).toMatchObject({ version: 1 });
    expect(await apply!()).toMatchObject({ code: 0 });
    // Each of the two runs has also written and deleted the lock's key.
    expect(await kv.list()).toMatchObject({ revision: revision + 5 });
    await save!();
    expect(readFileSync(path, "utf8")).toBe(edited);
    writeFileSync(path, "{");
    expect((await review!()).code).not.toBe(0);
  });

  it("restores binary data, escapes control characters, and keeps locks and snapshots", async () => {
    const settings = { "a\n+ b/": "\u001b[2J\u009b\ufeffü", "locks/a": "", "snapshots/a": "" };
    const { fixture, kv } = await startStore(settings);
    await kv.put(Uint8Array.of(0xff), Uint8Array.of(0, 0xfe));
    const stdin = await fixture.mustRun(["kv", "export"]);
    expect(stdin).toMatch(/^[ -~ü\n]+$/);
    await kv.delete({ key: "a\n+ b/" });
    await kv.put(Uint8Array.of(0xff), Uint8Array.of(0, 0xfd));
    await kv.put("z/", "last");
    const args = ["kv", "import", "-", "--sync", "", "--all-keys", "--show-values"];
    expect((await fixture.run([...args, "--dry-run"], { stdin })).stdout).toContain(
      "+ a\\n+ b/\t\\x1b[2J\\u009b\\ufeffü\n- z/\tlast\n- \\xff\t\\x00\\xfd\n+ \\xff\t\\x00\\xfe\n",
    );
    expect(JSON.parse(await fixture.mustRun([...args, "--yes", "--json"], { stdin }))).toEqual({
      created: 1,
      updated: 1,
      deleted: 1,
      skipped: { leased: 0, locks: 0, snapshots: 0 },
      droppedFlags: 0,
      transactions: 1,
      revision: (await kv.list()).revision,
      changes: [
        { type: "create", key: "a\n+ b/", value: settings["a\n+ b/"] },
        { type: "delete", key: "z/", previous: { value: "last" } },
        {
          type: "update",
          keyBase64: "/w==",
          valueBase64: "AP4=",
          previous: { valueBase64: "AP0=" },
        },
      ],
    });
    expect(await fixture.mustRun(["kv", "export"])).toBe(stdin);
    expect(await kv.list()).toMatchObject({ count: 4 });
  });

  it("changes nothing if the list does not suit the prefix, or a deletion is unconfirmed", async () => {
    const { fixture, kv, path, sync } = await startStore({ "app/a": "1" });
    const { revision } = await kv.put("app/owner", "ana", { ttlMs: 600_000 });
    for (const [contents, message] of [
      ["", "it is empty"],
      ["\0".repeat(8_192), "it is not JSON"],
      ["// Settings\n{}", /line 1, column 1: JSON allows no\scomments/],
      ["<<<<<<< HEAD\n{}", /line 1, column 1: .*merge conflict/],
      [listOf({ "app/b": "" }, { staging: [{ key: "app/a", value: "1" }] }), '"staging" holds a'],
      [listOf({ "app/b": "" }, { header: { "app/a": "1" } }), '"header" holds a'],
      ["[]", /no keys to import[^]*kv delete --prefix .*app\//],
      [{}, "no keys to import"],
      [{ "app/b": "", apple: "" }, '"apple" does not start with the prefix "app/"'],
      [listOf({ "app/b": "" }, { next: "app/c" }), "only one page"],
      [{ "app/b": "", "app/owner": "ana" }, '"app/owner" has a lease'],
      [{ "app/b": "", "app/c": "v".repeat(1_600_000) }, "Split the value"],
    ] as const)
      await expectFailure(fixture, sync(contents, "--yes"), 8, message);
    expect(await fixture.run(sync({ "app/b": "" }))).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/will delete 1 key[^]*--yes/),
    });
    await expectFailure(fixture, ["kv", "import", path, "--dry-run"], 2, "needs --sync");
    expect(await kv.list()).toMatchObject({ revision });
    const large = sync("{");
    truncateSync(path, 100_000_001);
    await expectFailure(fixture, large, 8, "--sync needs all keys of its prefix in one list");
    const notes = { $schema: "settings.json", comment: "Ask Ana first", staging: null };
    const commented = listOf({ "app/a": "2", "app/b": "" }, notes);
    expect(await fixture.mustRun(sync(commented))).toContain("Created 1 key");
  });

  it.each(["", "/"])("needs --all-keys for the prefix %j", async (prefix) => {
    const { fixture, read } = await startStore({ "/app/a": "1", "/billing/a": "2" });
    const args = ["kv", "import", "-", "--sync", prefix, "--yes"];
    const stdin = listOf({ "/app/a": "1" });
    await expectFailure(fixture, args, 2, /variable[^]*--all-keys/, { stdin });
    expect(await read()).toEqual({ "/app/a": "1", "/billing/a": "2" });
    await fixture.mustRun([...args, "--all-keys"], { stdin });
    expect(await read()).toEqual({ "/app/a": "1" });
  });

  it("refuses a prefix without a separator, unless the list states it", async () => {
    const { fixture, read } = await startStore({ "shop/a": "1", "shop/old": "2" });
    const args = (prefix: string) => ["kv", "import", "-", "--sync", prefix, "--yes"];
    const message = /not\send\swith\sa\sseparator[^]*"shop\/"[^]*"prefix":\s"shop"/;
    for (const stdin of [
      await fixture.mustRun(["kv", "export", "shop"]),
      await fixture.mustRun(["kv", "export", "shop/"]),
      listOf({ "shop/a": "1" }),
    ])
      await expectFailure(fixture, args("shop"), 8, message, { stdin });
    expect(await read()).toEqual({ "shop/a": "1", "shop/old": "2" });
    await fixture.mustRun(args("shop"), { stdin: listOf({ shop1: "3" }, { prefix: "shop" }) });
    expect(await read()).toEqual({ shop1: "3" });
  });

  it("deletes no key outside the prefix of an export, except with --all-keys", async () => {
    const settings = { "prod/shop/a": "1", "prod/shop-admin/password": "2" };
    const { fixture, read } = await startStore(settings);
    const args = (prefix: string) => ["kv", "import", "-", "--sync", prefix];
    const stdin = (await fixture.mustRun(["kv", "export", "prod/shop/"])).replace('"1"', '"new"');
    const message = /"prod\/shop\/",[^]*"prod\/shop-admin\/password"[^]*variable/;
    for (const option of ["--yes", "--dry-run"])
      await expectFailure(fixture, [...args("prod/"), option], 8, message, { stdin });
    // The error for an empty list would suggest deleting all of "prod/".
    const empty = listOf({}, { prefix: "prod/shop/" });
    await expectFailure(fixture, args("prod/"), 8, message, { stdin: empty });
    expect(await read()).toEqual(settings);
    await fixture.mustRun([...args(""), "--all-keys", "--yes"], { stdin });
    expect(await read()).toEqual({ "prod/shop/a": "new" });
  });

  it("refuses a list with a start or an end, which an import without --sync accepts", async () => {
    const { fixture, path, sync } = await startStore({ "app/a": "1", "app/b": "2" });
    const list = (...options: string[]) =>
      fixture.mustRun(["kv", "list", "app/", "--json", ...options]);
    for (const bound of ["--start=app/b", `--start-base64=${btoa("app/b")}`, "--end=app/b"]) {
      const text = await list(bound);
      expect(JSON.parse(text)).toMatchObject({ partial: true });
      await expectFailure(fixture, sync(text, "--yes"), 8, "with a start or an end");
      expect(await fixture.run(["kv", "import", path])).toMatchObject({ code: 0, stderr: "" });
    }
    const page = JSON.parse(await list("--start=app/a", "--limit=1"));
    expect(page).toMatchObject({ partial: true, next: "app/b" });
    const whole = await list("--start-base64=", "--limit=2");
    expect(JSON.parse(whole)).not.toHaveProperty("partial");
    expect(await fixture.mustRun(sync(whole))).toContain("already match");
  });

  it("prints values only on a terminal or on request, with escaped backslashes", async () => {
    const { fixture, sync } = await startStore({ "app/a\\b": "old\npassword" });
    const args = sync({ "app/a\\b": "old\\npassword" }, "--dry-run");
    const { code, stdout, stderr } = await fixture.run(args);
    expect(code).toBe(10);
    expect(stdout).toContain("~ app/a\\\\b\n");
    expect(stdout + stderr).not.toContain("password");
    const difference = "- app/a\\\\b\told\\npassword\n+ app/a\\\\b\told\\\\npassword\n";
    expect((await fixture.run([...args, "--show-values"])).stdout).toContain(difference);
    const terminal = runInTerminal(fixture, args);
    await until("the summary", () => terminal.text().includes("Nothing was changed."));
    expect(terminal.text().replaceAll("\r", "")).toContain(difference);
  });

  it("prints values on the terminal of a CI job only on request", async () => {
    const { fixture, sync } = await startStore({ "app/a": "old password" });
    fixture.env["CI"] = "true";
    const review = async (...options: string[]): Promise<string> => {
      const args = sync({ "app/a": "new password" }, "--dry-run", ...options);
      const terminal = runInTerminal(fixture, args);
      await until("the summary", () => terminal.text().includes("Nothing was changed."));
      return terminal.text();
    };
    const log = await review();
    expect(log).toContain("~ app/a");
    expect(log).not.toContain("password");
    expect(await review("--show-values")).toContain("+ app/a\tnew password");
  });

  it("suggests no command without the lock if it needs --yes under a lock", async () => {
    const { fixture, sync, read } = await startStore({ "app/a": "1" });
    const args = ["lock", "deploy", "--", executable, ...sync({ "app/b": "2" })];
    const { code, stderr } = await fixture.run(args);
    expect(code).toBe(2);
    expect(stderr).toMatch(/add\s--yes[^]*under\sthe\slock\s"deploy"/);
    expect(stderr).not.toContain("kv import");
    expect(await read()).toEqual({ "app/a": "1" });
  });

  it("asks before a deletion, and stops if the difference changes meanwhile", async () => {
    const { fixture, kv, sync, read } = await startStore({ "app/a": "1" });
    const answer = async (text: string, meanwhile?: () => Promise<unknown>) => {
      const terminal = runInTerminal(fixture, sync({ "app/b": "2" }));
      await until("the prompt", () => terminal.text().includes("[y/N]"));
      await meanwhile?.();
      terminal.type(text);
      return terminal.child.exited;
    };
    expect(await answer("n\n")).toBe(4);
    expect(await answer("y\n", () => kv.put("app/c", "3"))).toBe(10);
    expect(await read()).toEqual({ "app/a": "1", "app/c": "3" });
    expect(await answer("y\n", () => kv.put("app/d", "4", { ttlMs: 600_000 }))).toBe(0);
    expect(await read()).toEqual({ "app/b": "2", "app/d": "4" });
  });

  it.each([
    ["creates", "app/new", 0, 10],
    ["updates", "app/large", 0, 10],
    ["deletes", "app/old", 0, 10],
    ["deletes in its second transaction", "app/old", 128, 5],
  ])("loses no concurrent write to a key that it %s", async (_, key, further, code) => {
    const { fixture, kv, sync, read } = await startStore({ "app/large": "", "app/old": "" });
    const settings = { ...numbered(further, ""), "app/large": "v".repeat(1e6), "app/new": "" };
    const stderr = await runAround(fixture, sync(settings, "--yes"), `put ${key} theirs`);
    expect(stderr).toContain("another client has changed a key");
    expect(stderr).toContain(further === 0 ? "Nothing was imported." : "Only 128 of 131 changes");
    expect(stderr).toContain(`exit ${code}`);
    expect(await kv.get(key)).toMatchObject({ value: "theirs" });
    expect(Object.keys(await read())).toHaveLength(further + (key === "app/new" ? 3 : 2));
  });

  it.each([
    ["put app/theirs 1", 5],
    ["put app/same 2", 5],
    ["put app/same 1 --ttl 10m", 5],
    ["delete app/same", 5],
    ["put app/same 1", 0],
    ["put app/worker 1 --ttl 10m", 0],
    ["put other 1", 0],
  ])("after a concurrent %j, exits with %i", async (command, code) => {
    const { fixture, kv, sync } = await startStore({ "app/same": "1" });
    const args = sync({ "app/large": "v".repeat(1e6), "app/same": "1" });
    const stderr = await runAround(fixture, args, command);
    expect(stderr).toContain(`exit ${code}`);
    expect(stderr.includes("differs from the list")).toBe(code === 5);
    expect(await kv.get("app/large")).not.toBeNull();
  });

  it("counts only changes toward a transaction, and writes only while its lock is held", async () => {
    const { fixture, sync, read } = await startStore(numbered(300, "old"));
    const run = async (args: string[]): Promise<unknown> => JSON.parse(await fixture.mustRun(args));
    const few = sync({ ...numbered(300, "old"), ...numbered(128, "new") }, "--json");
    expect(await run(few)).toMatchObject({ updated: 128, transactions: 1 });

    const settings = numbered(200, "v".repeat(20_000));
    const many = sync(settings, "--json", "--yes");
    const lost = await fixture.run(many, { env: { RAFT_LOCK: "deploy", RAFT_LOCK_TOKEN: "9999" } });
    expect(lost.code).toBe(8);
    expect(JSON.parse(lost.stdout)).toMatchObject({ code: "LEASE_LOST", keys: 0 });
    const result = await run(["lock", "deploy", "--", executable, ...many]);
    expect(result).toMatchObject({ updated: 200, deleted: 100, transactions: 4 });
    expect(await read()).toEqual(settings);
  });
});
