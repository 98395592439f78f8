/** Tests programs that use a cluster: the public library, and a client written in Python. */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { startCluster, sleep, until, createFixture } from "../support/e2e/cluster-fixture.ts";
import { boundSocket } from "../support/sockets.ts";

/** A Python interpreter that has the `cryptography` module (Debian: python3-cryptography). */
const python = ["python3", "/usr/bin/python3"].find(
  (program) => spawnSync(program, ["-c", "import cryptography"]).status === 0,
);
if (python === undefined)
  console.warn("skipped: a client in Python (no python3 that has the module cryptography)");

describe.skipIf(python === undefined)(
  "a Python client that follows the protocol description in CLIENT.md",
  () => {
    it.each(["no key", "a client key"])(
      "finds a node, and writes and reads an entry and a key (authentication: %s)",
      async (auth) => {
        const fixture = createFixture();
        const isUnauthenticated = auth === "no key";
        const flags = isUnauthenticated ? [] : ["--key-file", join(fixture.directory, "raft.key")];
        if (!isUnauthenticated) {
          await fixture.mustRun(["key", "new", "--cluster", fixture.cluster, ...flags]);
          await fixture.mustRun(["key", "client", ...flags]);
        }
        await fixture.bootstrap(3, ...flags);
        // The client gets only the followers' addresses, so it must ask them for the leader.
        const [, ...followers] = await fixture.roles();
        const status = await fixture.mustRun(["status", ...flags]);
        const addresses = followers.map(
          (id) => new RegExp(`^ *${id} .*?(\\S+:\\d+)`, "m").exec(status)?.[1] ?? "",
        );
        const key = isUnauthenticated ? fixture.cluster : join(fixture.directory, "client.key");
        const program = fileURLToPath(new URL("../support/e2e/client.py", import.meta.url));
        const args = [program, "olá", key, ...addresses];
        const run = spawnSync(python as string, args, { encoding: "utf8", timeout: 30_000 });
        expect(run.stderr).toBe("");
        expect(run.stdout.split("\n")).toEqual([
          `node ${followers[0]}`,
          expect.stringMatching(/^\d+ olá$/),
          // The replies to a `range` with the limits 0 and 1.
          "1 2 1 0",
          `1 2 1 1 k 2 2 1 ${"olá".repeat(20)} 0 0`,
          "",
        ]);
        expect(await fixture.mustRun(["log", "--raw", ...flags])).toBe("olá\n");
      },
    );
  },
);

describe("RaftClient", () => {
  it("appends, reads and follows entries, reports the status, and stops the leader", async () => {
    const client = await (await startCluster(3)).client({ timeoutMs: 10_000 });
    const result = await client.send(["a", "b"]);
    expect(result).toMatchObject({ count: 2, duplicate: false });
    expect(result.persistedOn.length).toBeGreaterThanOrEqual(2);
    const textOf = ({ bytes }: { bytes: Uint8Array }) => new TextDecoder().decode(bytes);
    const texts: string[] = [];
    for await (const entry of client.log()) texts.push(textOf(entry));
    expect(texts).toEqual(["a", "b"]);

    const stop = new AbortController();
    const followed: string[] = [];
    const following = (async () => {
      for await (const entry of client.follow({ signal: stop.signal }))
        followed.push(textOf(entry));
    })();
    await client.send("c");
    await until("follow() yields the third entry", () => followed.length === 3);
    expect(followed).toEqual(["a", "b", "c"]);
    stop.abort();
    await following;

    const before = await client.leader();
    const healthy = { healthy: true, voters: 3, leader: before.id };
    expect(await client.status()).toMatchObject(healthy);
    expect((await client.stopLeader({ kill: true })).id).toBe(before.id);
    expect((await client.send("d")).term).toBeGreaterThan(before.term);
  });

  it("does not report a false timeout if a blocked event loop delays a response", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client();
    await client.send("first");
    await fixture.node(1).pause();
    const sent = client.send("second", { timeoutMs: 2_000 });
    // Block the event loop right after a socket event. The runtime then runs the expired timers
    // before it reads the node's response.
    const socket = await boundSocket("127.0.0.1");
    await sleep(50);
    socket.send("work", socket.address().port, "127.0.0.1");
    await new Promise((resolve) => socket.once("message", resolve));
    socket.close();
    fixture.node(1).resume();
    Bun.sleepSync(3_000);
    expect(await sent).toMatchObject({ count: 1 });
  });
});
