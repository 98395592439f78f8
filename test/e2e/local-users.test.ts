/** Tests which accounts of a node's machine its ports serve, with a cluster key and in a demo. */
import { spawnSync } from "node:child_process";
import { chmodSync, chownSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { type Account, hasAccounts, UIDS } from "../support/e2e/accounts.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { until } from "../support/e2e/cluster-fixture.ts";
import {
  COLOR,
  createMachine,
  createMachineWithKey,
  NO_KEY,
  ONE_NODE,
} from "../support/e2e/shared-machine.ts";

const FOREIGN_DEMO = /this demo belongs to \S+@[^]*--cluster NAME/;
/** The system's Python, because other accounts may be unable to run the one on the PATH. */
const PYTHON = "/usr/bin/python3";
const hasIpv6 = spawnSync("ip", ["-6", "route", "get", "::1"]).status === 0;

describe.skipIf(!hasAccounts)("the plain ports of a cluster with a key", () => {
  it("serve the data only to the node's user and root, and the status to everyone", async () => {
    const { fixture, root, ana, ben, http, etcd, curl, readLog, readKey, start } =
      await createMachineWithKey();
    const node = await start([...ONE_NODE, "--insecure", "--http-kv"]);
    expect(await readLog(ben)).toMatch(/"status":403.*key file.*--http-token-file/);
    expect(await curl(ben, `http://127.0.0.1:${http}/kv/color`)).toMatch(NO_KEY);
    expect(await curl(ben, "-d", "forged", `http://127.0.0.1:${http}/log`)).toMatch(NO_KEY);
    expect(await readKey(ben)).toMatch(/key file.*raft key cert.*"code":7/);
    const deletion = ["-d", COLOR, `http://127.0.0.1:${etcd}/v3/kv/deleterange`];
    expect(await curl(ben, ...deletion)).toMatch(NO_KEY);
    const grpc = [
      "-i",
      "--http2-prior-knowledge",
      "-H",
      "content-type: application/grpc",
      "-d",
      "",
    ];
    const range = `http://127.0.0.1:${etcd}/etcdserverpb.KV/Range`;
    expect(await curl(ben, ...grpc, range)).toMatch(/grpc-status: 7/);
    for (const account of [ana, root]) {
      expect(await readLog(account)).toMatch(/^[^\n]*secret[^\n]*\n$/);
      expect(await readKey(account)).toContain(btoa("blue"));
    }
    const open = [
      ...["status", "livez", "metrics", "leader"].map((path) => [`127.0.0.1:${http}/${path}`]),
      ...["health", "version", "metrics"].map((path) => [`127.0.0.1:${etcd}/${path}`]),
      ["-d", "{}", `127.0.0.1:${etcd}/v3/maintenance/status`],
    ];
    for (const args of open)
      expect(await curl(ben, "-i", ...args), args.join()).toMatch(/^HTTP\/1.1 200/);
    const status = await fixture.mustRun(["status", "-v"], ana);
    expect(status + node.lines.join()).not.toMatch(/every user/i);
  });

  it.skipIf(!hasIpv6)(
    "tell the users apart at each address of a port on all addresses",
    async () => {
      const { ana, ben, readLog, readKey, start } = await createMachineWithKey();
      await start(ONE_NODE, ana, "[::]");
      for (const host of ["127.0.0.1", "127.0.1.1", "[::1]", "[::ffff:127.0.0.1]"]) {
        expect(await readLog(ana, host), host).toContain("secret");
        expect(await readLog(ben, host), host).toMatch(NO_KEY);
      }
      for (const host of ["[::1]", "[::ffff:127.0.0.1]"]) {
        expect(await readKey(ana, host), host).toContain(btoa("blue"));
        expect(await readKey(ben, host), host).toMatch(NO_KEY);
      }
    },
  );

  it.skipIf(!existsSync(PYTHON))(
    "refuse a user whose client has the same address and port as one of the owner's",
    async () => {
      const { fixture, ana, ben, http, spare, start } = await createMachineWithKey();
      await start(ONE_NODE, ana, "0.0.0.0");
      const script = `
import socket, sys
s = socket.socket()
s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
s.bind(("127.0.0.1", ${spare}))
s.connect((sys.argv[1], ${http}))
s.sendall(b"GET /log HTTP/1.1\\r\\nHost: localhost\\r\\n\\r\\n")
print(s.recv(12).decode(), flush=True)
sys.stdin.read()`;
      const connect = (account: Account, host: string) =>
        fixture
          .start(["-c", script, host], { ...account, program: PYTHON })
          .waitForLine(/HTTP\/1.1 (\d+)/);
      expect((await connect(ana, "127.0.0.1"))[1]).toBe("200");
      expect((await connect(ben, "127.0.0.2"))[1]).toBe("403");
    },
  );

  it("serve the members of the key file's group for as long as they may read it", async () => {
    const { fixture, ana, ben, eve, keyFile, readLog, readKey, start } =
      await createMachineWithKey();
    const [passwd, group] = [join(fixture.directory, "passwd"), join(fixture.directory, "group")];
    writeFileSync(
      passwd,
      Object.entries(UIDS)
        .map(([name, id]) => `${name}:x:${id}:${id}::/:\n`)
        .join(""),
    );
    writeFileSync(group, "team:x:61100:eve\n");
    const mount = `mount --bind ${passwd} /etc/passwd && mount --bind ${group} /etc/group && exec "$@"`;
    await start(ONE_NODE, {
      ...ana,
      wrapper: ["unshare", "-m", "sh", "-c", mount, "sh", ...ana.wrapper],
    });
    chownSync(keyFile, UIDS.ana, 61_100);
    chmodSync(keyFile, 0o640);
    expect(await readLog(eve)).toContain("secret");
    expect(await readKey(eve)).toContain(btoa("blue"));
    expect(await readLog(ben)).toMatch(NO_KEY);
    chmodSync(keyFile, 0o600);
    await until("eve is refused", async () => NO_KEY.test(await readKey(eve)));

    // A file that ben may read, but that no longer holds the key, proves nothing.
    writeFileSync(keyFile, "");
    chownSync(keyFile, UIDS.ben, UIDS.ben);
    expect(await readKey(ben)).toMatch(NO_KEY);
  });

  it("refuse other users, and end their streams, only when the cluster requires its first key", async () => {
    const { fixture, ana, ben, http, etcd, spare, keyFile, readLog, readKey, start } =
      await createMachine();
    const node = await start(ONE_NODE);
    await fixture.start(["http", String(spare)], ana).waitForLine(/http\.listening/);
    const stream = (account: Account, ...args: string[]) =>
      fixture.start(["-sN", ...args], { ...account, program: "curl" });
    const follow = `127.0.0.1:${http}/log?follow=1`;
    const [ownFollower, follower] = [stream(ana, follow), stream(ben, follow)];
    const poll = stream(ben, `127.0.0.1:${http}/log?from=1000&wait=15s`);
    const watch = stream(ben, "-d", `{"create_request":${COLOR}}`, `127.0.0.1:${etcd}/v3/watch`);
    await Promise.all([ownFollower, follower].map((each) => each.waitForLine(/secret/)));
    await watch.waitForLine(/"created":true/);
    expect(await readLog(ben, "127.0.0.1", spare)).toContain("secret");

    const steps = await fixture.run(["key", "rotate", "--key-file", keyFile], ana);
    expect(steps.stderr).toMatch(/other\s+users[^]*local-users[^]*--finish/);
    await node.waitForLine(/loaded the new cluster key/);
    // Keep asking for longer than the ports need to notice the key.
    for (const endMs = performance.now() + 3_000; performance.now() < endMs;) {
      for (const port of [http, spare])
        expect(await readLog(ben, "127.0.0.1", port)).toContain("secret");
      expect(await readKey(ben)).toContain(btoa("blue"));
    }
    await fixture.mustRun(["key", "rotate", "--finish"], ana);
    await watch.waitForLine(NO_KEY);
    for (const port of [http, spare]) {
      await until("ben is refused", async () => NO_KEY.test(await readLog(ben, "127.0.0.1", port)));
      expect(await readLog(ana, "127.0.0.1", port)).toContain("secret");
    }
    expect(await readKey(ben)).toMatch(NO_KEY);
    await fixture.mustRun(["send", "later"], ana);
    await ownFollower.waitForLine(/later/);
    await Promise.all([follower, poll].map((each) => each.waitForLine(NO_KEY)));
    expect(follower.lines.join()).not.toContain("later");
  });

  it("refuse other users at a separate gateway that never gets the finished key file", async () => {
    const { fixture, ana, ben, spare, keyFile, readLog, start } = await createMachine();
    const node = await start(ONE_NODE);
    await fixture.mustRun(["key", "rotate", "--key-file", keyFile], ana);
    await node.waitForLine(/loaded the new cluster key/);
    const copy = join(ana.cwd, "copy.key");
    await fixture.mustRun([keyFile, copy], { ...ana, program: "cp" });
    const serve = () => fixture.start(["http", String(spare), "--key-file", copy], ana);
    const read = (account: Account) => readLog(account, "127.0.0.1", spare);
    const gateway = serve();
    await gateway.waitForLine(/http\.listening/);
    expect(await read(ben)).toContain("secret");

    await fixture.mustRun(["key", "rotate", "--finish"], ana);
    await until("ben is refused", async () => NO_KEY.test(await read(ben)));
    expect(await read(ana)).toContain("secret");
    await Promise.all([gateway.stop(), node.stop()]);
    await serve().waitForLine(/http\.listening/);
    expect(await read(ben)).toMatch(NO_KEY);
  });

  it("refuse other users at the gateway of a non-member that has the unfinished key file", async () => {
    const { fixture, ana, ben, spare, keyFile, readLog, start } = await createMachine();
    const node = await start(ONE_NODE);
    await fixture.mustRun(["key", "rotate", "--key-file", keyFile], ana);
    await node.waitForLine(/loaded the new cluster key/);
    const copy = join(ana.cwd, "copy.key");
    await fixture.mustRun([keyFile, copy], { ...ana, program: "cp" });
    const flags = ["--id", "2", "--join-only", "--http", String(spare), "--key-file", copy];
    await fixture.start(["up", ...flags], ana).waitForLine(/http\.listening/);
    const read = (account: Account) => readLog(account, "127.0.0.1", spare);
    await until("ben reads", async () => (await read(ben)).includes("secret"));

    await fixture.mustRun(["key", "rotate", "--finish"], ana);
    await until("ben is refused", async () => NO_KEY.test(await read(ben)));
    expect(await read(ana)).toContain("secret");
  });

  it.skipIf(Bun.which("strace") === null)(
    "tell the users apart on all addresses in a sandbox without SO_PEERNAME, such as gVisor",
    async () => {
      const { fixture, ana, ben, spare, readLog, start } = await createMachineWithKey();
      await start(ONE_NODE);
      const strace =
        "strace -D -f -o /dev/null -e getsockopt -e inject=getsockopt:error=ENOPROTOOPT";
      const wrapper = [...ana.wrapper, ...strace.split(" ")];
      await fixture
        .start(["http", `0.0.0.0:${spare}`], { ...ana, wrapper })
        .waitForLine(/http\.listening/);
      for (const host of ["127.0.0.1", "127.0.1.1"]) {
        expect(await readLog(ana, host, spare), host).toContain("secret");
        expect(await readLog(ben, host, spare), host).toMatch(NO_KEY);
      }
    },
  );

  it.skipIf(Bun.which("strace") === null)(
    "examine no other connection for a request to 127.0.0.1 on all addresses",
    async () => {
      const { fixture, ana, spare, readLog, start } = await createMachineWithKey();
      await start(ONE_NODE);
      const calls = join(ana.cwd, "calls");
      const wrapper = [...ana.wrapper, "strace", "-D", "-f", "-o", calls, "-e", "getsockopt"];
      await fixture
        .start(["http", `0.0.0.0:${spare}`], { ...ana, wrapper })
        .waitForLine(/http\.listening/);
      for (const host of ["127.0.0.1", "127.0.1.1"]) {
        expect(await readLog(ana, host, spare)).toContain("secret");
        expect(readFileSync(calls, "utf8").includes("SO_PEERNAME")).toBe(host !== "127.0.0.1");
      }
      for (const host of ["0.0.0.0", "127.0.0.1"])
        await expectFailure(fixture, ["http", `${host}:${spare}`], 8, /EADDRINUSE/, ana);
    },
  );

  it("serve everyone with --etcd-insecure", async () => {
    const { ben, etcd, keyFile, readKey, start } = await createMachineWithKey();
    await start([
      ...ONE_NODE,
      "--key-file",
      keyFile,
      "--etcd",
      `0.0.0.0:${etcd}`,
      "--etcd-insecure",
    ]);
    expect(await readKey(ben)).toContain(btoa("blue"));
  });

  it.each([0, 65_534])(
    "refuse the users outside a user namespace in which the node has ID %i",
    async (id) => {
      const { ana, ben, readLog, readKey, start } = await createMachineWithKey();
      const wrapper = [...ana.wrapper, "unshare", `--map-user=${id}`, `--map-group=${id}`];
      await start(ONE_NODE, { ...ana, wrapper });
      expect(await readLog(ben)).toMatch(/cannot identify the client's user/);
      expect(await readKey(ben)).toMatch(/cannot identify the client's user/);
      // With the ID of all unmapped users, the node cannot tell its own user from them.
      expect((await readLog(ana)).includes("secret")).toBe(id === 0);
    },
  );
});

describe.skipIf(!hasAccounts)("a demo without a key", () => {
  it("serves only its own user and root on every port, and tells others to choose a name", async () => {
    const { fixture, root, ana, ben, spare, readLog, readKey, start } = await createMachine();
    const demo = await start(["--local", "3"]);
    await demo.waitForLine(/No cluster key: only your user and root/);
    await fixture.start(["http", String(spare)], ana).waitForLine(/http\.listening/);
    for (const command of ["send forged", "log", "kv get color", "stop leader --kill"])
      await expectFailure(fixture, command.split(" "), 8, FOREIGN_DEMO, ben);
    expect(await readLog(ben)).toMatch(FOREIGN_DEMO);
    expect(await readLog(ben, "127.0.0.1", spare)).toMatch(FOREIGN_DEMO);
    expect(await readKey(ben)).toMatch(FOREIGN_DEMO);
    await fixture.mustRun(["status"], ben);
    for (const account of [ana, root]) {
      expect(await fixture.mustRun(["log", "--raw"], account)).toBe("secret\n");
      expect(await readLog(account)).toContain("secret");
      expect(await readKey(account)).toContain(btoa("blue"));
    }

    const up = ["up", "--local", "3", "--cluster", fixture.cluster];
    await expectFailure(fixture, up, 8, /another user [^]* up --local 3 --cluster NAME\n/, ben);
    const name = ["--cluster", `${fixture.cluster}-b`];
    await fixture.start(["up", "--local", "1", ...name], ben).ready();
    await fixture.mustRun(["send", "own", ...name], ben);
  });

  it("refuses the handshake of another user's node, also after a restart with --id", async () => {
    const { fixture, ana, ben, http, curl, readLog, start } = await createMachine();
    await (await start(["--local", "1"])).stop();
    const node = await start(ONE_NODE);
    await expectFailure(fixture, ["up", "--id", "2"], 8, /another user [^]* --cluster NAME/, ben);
    // This option skips that check.
    fixture.start(["up", "--id", "2", "--insecure"], ben);
    const dropped = /reason="unexpected_sender"\} [1-9]/;
    await until("the node drops the handshake", async () =>
      dropped.test(await curl(ana, `127.0.0.1:${http}/metrics`)),
    );
    expect(node.lines.join()).not.toMatch(/node 2\b/i);
    expect(await readLog(ben)).toMatch(FOREIGN_DEMO);
  });

  it("says so if it cannot identify a client, as for a Windows program that reaches WSL", async () => {
    const { fixture, ana, ben, readLog, readKey, start } = await createMachine();
    const wrapper = [...ana.wrapper, "unshare", "--map-root-user"];
    await start(["--local", "1"], { ...ana, wrapper });
    const unidentified = /cannot identify the client's user[^]*--insecure/;
    expect(await readLog(ben)).toMatch(unidentified);
    expect(await readKey(ben)).toMatch(unidentified);
    await expectFailure(fixture, ["log"], 8, unidentified, ben);
    expect(await readLog(ana)).toContain("secret");
  });

  it("serves every user with --insecure", async () => {
    const { fixture, ben, readLog, readKey, start } = await createMachine();
    await start(["--local", "3", "--insecure"]);
    expect(await fixture.mustRun(["status", "-v"], ben)).toMatch(/--insecure is on for nodes 1/);
    expect(await fixture.mustRun(["log", "--raw"], ben)).toBe("secret\n");
    expect(await readLog(ben)).toContain("secret");
    expect(await readKey(ben)).toContain(btoa("blue"));
  });

  it("tells another user how to get past a separate gateway, which --insecure does not open", async () => {
    const { fixture, ana, ben, spare, readLog, start } = await createMachine();
    await start(["--local", "1", "--insecure"]);
    const gateway = fixture.start(["http", String(spare)], ana);
    await gateway.waitForLine(/http\.listening/);
    expect(await readLog(ben, "127.0.0.1", spare)).toMatch(
      /--http-token-file.*your own 'raft http'/,
    );
    await gateway.stop();
    await fixture.start(["http", String(spare)], ben).waitForLine(/http\.listening/);
    expect(await readLog(ben, "127.0.0.1", spare)).toContain("secret");
  });
});
