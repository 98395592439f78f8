/** Programs that talk to a cluster: through the public library, with the example of its README, and
 *  in another language. */
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { startCluster, sleep, until, createFixture } from "../support/e2e/cluster-fixture.ts";
import { boundSocket } from "../support/sockets.ts";
import { temporaryFolder } from "../support/temporary-directory.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));

it("the example in src/client/README.md has about ten lines, and runs as it stands", () => {
  const readme = readFileSync(join(root, "src/client/README.md"), "utf8");
  const [, example = ""] = /```ts\n(.*?)```/s.exec(readme) ?? [];
  expect(example.split("\n").filter((line) => line.trim() !== "").length).toBeLessThanOrEqual(12);
  const directory = temporaryFolder("example");
  const program = join(directory, "example.ts");
  // In the repository the library is at ./src/index.ts; from here it is elsewhere.
  writeFileSync(program, example.replaceAll(/"\.\/src\//g, `"${root}src/`));
  const env = { ...process.env, HOME: directory };
  const options = { cwd: directory, env, encoding: "utf8", timeout: 60_000 } as const;
  const { status, stdout, stderr } = spawnSync(process.execPath, [program], options);
  expect([status, stderr]).toEqual([0, ""]);
  expect(stdout).toMatch(/hello/);
});

/** Of Debian's packages python3 and python3-cryptography. */
const python = ["python3", "/usr/bin/python3"].find(
  (program) => spawnSync(program, ["-c", "import cryptography"]).status === 0,
);
if (python === undefined)
  console.warn("skipped: a client in Python (no python3 that has the module cryptography)");

describe.skipIf(python === undefined)("a client that was written from CLIENT.md", () => {
  it.each(["an open cluster", "a client's key"])("appends and reads with %s", async (how) => {
    const made = createFixture();
    const isOpen = how === "an open cluster";
    const flags = isOpen ? [] : ["--key-file", join(made.directory, "raft.key")];
    if (!isOpen) {
      await made.mustRun(["key", "new", "--cluster", made.cluster, ...flags]);
      await made.mustRun(["key", "client", ...flags]);
    }
    await made.bootstrap(3, ...flags);
    // Whoever does not lead is asked first, and names the leader.
    const [, ...followers] = await made.roles();
    const status = await made.mustRun(["status", ...flags]);
    const addresses = followers.map(
      (id) => new RegExp(`^ *${id} .*?(\\S+:\\d+)`, "m").exec(status)?.[1] ?? "",
    );
    const key = isOpen ? made.cluster : join(made.directory, "client.key");
    const program = fileURLToPath(new URL("../support/e2e/client.py", import.meta.url));
    const words = [program, "olá", key, ...addresses];
    const run = spawnSync(python as string, words, { encoding: "utf8", timeout: 30_000 });
    expect(run.stderr).toBe("");
    expect(run.stdout).toMatch(/^\d+ olá\n$/);
    expect(await made.mustRun(["log", "--raw", ...flags])).toBe("olá\n");
  });
});

it("RaftClient sends, reads, follows until it is told to stop, asks, and stops the leader", async () => {
  const client = await (await startCluster(3)).client({ timeoutMs: 10_000 });
  const together = await client.send(["a", "b"]);
  expect(together).toMatchObject({ count: 2, duplicate: false });
  expect(together.persistedOn.length).toBeGreaterThanOrEqual(2);
  const textOf = ({ bytes }: { bytes: Uint8Array }) => new TextDecoder().decode(bytes);
  const texts: string[] = [];
  for await (const entry of client.log()) texts.push(textOf(entry));
  expect(texts).toEqual(["a", "b"]);

  const stop = new AbortController();
  const followed: string[] = [];
  const following = (async () => {
    for await (const entry of client.follow({ signal: stop.signal })) followed.push(textOf(entry));
  })();
  await client.send("c");
  await until("c is followed", () => followed.length === 3);
  expect(followed).toEqual(["a", "b", "c"]);
  stop.abort();
  await following;

  const before = await client.leader();
  const healthy = { healthy: true, voters: 3, leader: before.id };
  expect(await client.status()).toMatchObject(healthy);
  expect((await client.stopLeader({ kill: true })).id).toBe(before.id);
  expect((await client.send("d")).term).toBeGreaterThan(before.term);
});

it("a program that was busy for longer than its timeout gets the receipt that has come meanwhile", async () => {
  const made = await startCluster(1);
  const client = await made.client();
  await client.send("first");
  await made.node(1).pause();
  const sent = client.send("second", { timeoutMs: 2_000 });
  // Behind what a socket has brought the runtime looks at its timers first.
  const socket = await boundSocket("127.0.0.1");
  await sleep(50);
  socket.send("work", socket.address().port, "127.0.0.1");
  await new Promise((resolve) => socket.once("message", resolve));
  socket.close();
  made.node(1).resume();
  Bun.sleepSync(3_000);
  expect(await sent).toMatchObject({ count: 1 });
});
