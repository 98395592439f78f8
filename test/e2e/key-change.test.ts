/** Tests `raft key rotate` on running clusters whose machines each have their own key file. */
import { copyFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { RaftClient } from "../../src/client/client.ts";
import type { CredentialPaths } from "../../src/service/tls/files.ts";
import { freePorts } from "../bench/free-ports.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, until, waitForText } from "../support/e2e/cluster-fixture.ts";
import { ETCDCTL } from "../support/etcd/real-etcd.ts";
import { checkInstalled } from "../support/programs.ts";

const skipReason = checkInstalled(ETCDCTL, "etcd-client");
if (skipReason !== null) console.warn(`skipped: a key rotation under load (${skipReason})`);

const IDS = [1, 2, 3];

/** Creates three machines, which differ in the default location of the key file. */
function createMachines() {
  const fixture = createFixture();
  const home = (id: number): string => join(fixture.directory, `machine-${id}`);
  const keyFile = (id: number): string => join(home(id), "raft", "raft.key");
  for (const id of IDS) mkdirSync(join(home(id), "raft"), { recursive: true });
  const on = (id: number) => ({ env: { XDG_CONFIG_HOME: home(id) } });
  return {
    ...{ fixture, keyFile, on },
    up: (id: number, ...flags: string[]) =>
      fixture.start(["up", "--id", String(id), ...flags], on(id)),
    copyTo: (id: number) => copyFileSync(keyFile(1), keyFile(id)),
    /** Waits until `raft status --check` on a machine has the exit code and the text. */
    expectStatus: (code: number, text: RegExp, machine = 1) => {
      let last = "";
      const isExpected = async (): Promise<boolean> => {
        const result = await fixture.run(["status", "--check"], on(machine));
        last = result.stdout + result.stderr;
        return result.code === code && text.test(last);
      };
      return until(() => `exit code ${code} and ${text} in:\n${last}`, isExpected);
    },
  };
}

describe("raft key rotate", () => {
  it.skipIf(skipReason !== null)("needs eight commands, and fails no request", async () => {
    const { fixture, keyFile, on, up, copyTo, expectStatus } = createMachines();
    const issue = async (out: string): Promise<CredentialPaths> =>
      JSON.parse(
        await fixture.mustRun(["key", "cert", "app", "--all-keys", "--json", "--out", out], on(1)),
      );
    await fixture.mustRun(["key", "new", "--key-file", keyFile(1)]);
    for (const id of [2, 3]) copyTo(id);
    const ports = await freePorts(3);
    for (const id of IDS) up(id, "--etcd", `0.0.0.0:${ports[id - 1]}`);
    for (const node of fixture.nodes) await waitForText(node, /has loaded the store/);
    const oldFiles = await issue("old");
    const etcdctl = ({ ca, cert, key }: CredentialPaths, id: number, ...args: string[]) => [
      ...[`--endpoints=127.0.0.1:${ports[id - 1]}`, "--dial-timeout=20s", "--command-timeout=20s"],
      ...["--cacert", ca, "--cert", cert, "--key", key, ...args],
    ];
    const options = { keyFile: keyFile(2), multicastPort: fixture.multicastPort };
    const client = await RaftClient.connect({ ...options, loopbackOnly: true, timeoutMs: 20_000 });
    onTestFinished(() => client.close());
    const load = { files: oldFiles, isRunning: true, puts: 0, sends: 0, failures: [] as unknown[] };
    const repeat = async (request: () => Promise<unknown>): Promise<void> => {
      while (load.isRunning) await request().catch((error) => load.failures.push(error));
    };
    const put = async (): Promise<void> => {
      const args = etcdctl(load.files, (load.puts % 3) + 1, "put", "a", "1");
      await fixture.mustRun(args, { program: ETCDCTL }).finally(() => load.puts++);
    };
    const morePuts = (count: number, from = load.puts) =>
      until("etcdctl has written", () => load.puts >= from + count);
    const loops = [repeat(put), repeat(() => client.send(String(load.sends++)))];
    onTestFinished(() => void (load.isRunning = false));
    const watch = fixture.start(etcdctl(oldFiles, 3, "watch", "a"), { program: ETCDCTL });
    await watch.waitForLine(/PUT/);

    // The operator's commands are numbered. Everything else only observes.
    await fixture.mustRun(["key", "rotate"], on(1)); // 1
    copyTo(2); // 2
    copyTo(3); // 3
    await expectStatus(0, /key rotation is in progress[^]*"app"[^]*key rotate --finish/);
    load.files = await issue("new"); // 4
    await morePuts(4);
    const { stderr } = await fixture.run(["key", "rotate", "--finish"], on(1)); // 5
    expect(stderr).toMatch(/now contains only that key[^]*warning: .*the certificate "app"/);
    copyTo(2); // 6
    await expectStatus(6, /Node 3 reports: ignoring the key file .* has been finished/);
    copyTo(3); // 7
    await expectStatus(0, /^(?![^]*rotation)/); // 8

    await waitForText(fixture.node(3), /no longer trusted: [1-9]/);
    await morePuts(3);
    load.isRunning = false;
    await Promise.all(loops);
    expect(load.failures).toEqual([]);
    const log = await fixture.mustRun(["log", "--raw"], on(3));
    expect(log).toBe(Array.from({ length: load.sends }, (_, at) => `${at}\n`).join(""));
    const stale = etcdctl(
      { ...oldFiles, ca: load.files.ca },
      3,
      "--command-timeout=1s",
      "get",
      "a",
    );
    expect((await fixture.run(stale, { program: ETCDCTL })).code).toBe(1);
  });

  it.skipIf(skipReason !== null)("names only the clients that lack the new key", async () => {
    const { fixture, keyFile, on, up, expectStatus } = createMachines();
    await fixture.mustRun(["key", "new", "--key-file", keyFile(1)]);
    const [port] = await freePorts(1);
    await waitForText(up(1, "--size", "1", "--etcd", `0.0.0.0:${port}`), /has loaded the store/);
    const issue = (out: string) =>
      fixture.mustRun(["key", "cert", "job", "--all-keys", "--out", out], on(1));
    const put = (out: string) => {
      const files = [
        "--cacert",
        `${out}/ca.crt`,
        "--cert",
        `${out}/job.crt`,
        "--key",
        `${out}/job.key`,
      ];
      const args = [`--endpoints=127.0.0.1:${port}`, "--command-timeout=20s", ...files];
      return fixture.mustRun([...args, "put", "a", "1"], { program: ETCDCTL });
    };
    await issue("old");
    copyFileSync(keyFile(1), keyFile(2));
    await fixture.mustRun(["status"], on(1));
    await fixture.mustRun(["key", "rotate"], on(1));
    await issue("new");
    await until("the port accepts the new certificate", () =>
      put("new").then(
        () => true,
        () => false,
      ),
    );
    expect(await fixture.mustRun(["status"], on(1))).not.toContain("These clients");
    await put("old");
    await expectStatus(0, /used the previous cluster key: the certificate "job"\./);
    await put("new");
    await expectStatus(0, /^(?![^]*These clients)[^]*key rotate --finish/);
    await fixture.mustRun(["send", "x"], on(2));
    await expectStatus(0, /used the previous cluster key: a client at /);
  });

  it("tells both sides which file to replace if a node starts with an old key", async () => {
    const { fixture, keyFile, on, up, copyTo, expectStatus } = createMachines();
    await fixture.mustRun(["key", "new", "--key-file", keyFile(1)]);
    const oldKey = readFileSync(keyFile(1));
    for (const id of [2, 3]) copyTo(id);
    for (const id of IDS) up(id);
    await fixture.ready();
    for (const flags of [[], ["--finish"]]) {
      await fixture.mustRun(["key", "rotate", ...flags], on(1));
      for (const id of [2, 3]) copyTo(id);
    }
    await expectStatus(0, /^(?![^]*rotation)/);
    await fixture.node(3).stop();
    writeFileSync(keyFile(3), oldKey);
    up(3);
    const expected =
      /^(?![^]*(?:shut down|stopped| up --id))[^]*running, but (?:it has|they have) cluster key \w{8}, and node \d has cluster key \w{8}\.\s+Copy the key file from (?:node [12]|nodes 1 and 2), whose side has a leader, to node 3,/;
    await expectStatus(6, expected);
    await expectStatus(4, expected, 3);
  });

  it("adds a first key, and locks no node out if the user makes mistakes", async () => {
    const { fixture, keyFile, on, up, copyTo, expectStatus } = createMachines();
    const expectRefusal = async (args: string[], text: RegExp): Promise<void> => {
      const { code, stderr } = await fixture.run(["key", "rotate", ...args], on(1));
      expect([code, stderr]).toEqual([8, expect.stringMatching(text)]);
    };
    for (const id of IDS) up(id);
    await fixture.ready();
    await expectRefusal(["--finish"], /no key file was found/);
    const started = await fixture.run(["key", "rotate", "--key-file", keyFile(1)]);
    expect(started.stderr).toMatch(/Clients without a key[^]*do not switch the client to it yet/);
    const issued = await fixture.run(["key", "cert", "app", "--all-keys", "--out", "app"], on(1));
    expect(issued.stderr).toContain(
      "only when its node has the key file from 'key rotate --finish'",
    );
    await expectRefusal([], /already in progress/);
    const text = readFileSync(keyFile(1), "utf8");
    copyTo(2);
    writeFileSync(keyFile(3), text.slice(0, text.indexOf("secret")), { mode: 0o600 });
    await expectRefusal(["--finish"], /because node 3 does not have the new key/);
    await waitForText(fixture.node(3), /key\.file_rejected.*copied only in part/);
    await expectStatus(0, /3 reports: ignoring the key/);
    await fixture.node(3).stop();
    await expectRefusal(["--finish"], /node 3 does not respond[^]*members remove 3/);
    expect(readFileSync(keyFile(1), "utf8")).toBe(text);

    await fixture.mustRun(["members", "remove", "3"], on(1));
    await fixture.mustRun(["key", "rotate", "--finish"], on(1));
    // The check must fail at once, although a node takes a moment to load its key file.
    expect((await fixture.run(["status", "--check"], on(1))).code).toBe(6);
    await expectRefusal(["--finish"], /contains no previous key/);
    await expectStatus(
      6,
      /^(?![^]*previous (?:cluster )?key)[^]*but a node's key file is outdated/,
    );
    copyTo(2);
    await expectStatus(0, /^(?![^]*rotation)[^]*Authentication: cluster key/);
    expect((await fixture.run(["send", "x", "--timeout", "1s"])).code).toBe(3);
    for (const flags of [[], ["--key-file", "misspelled.key"]])
      await expectFailure(fixture, ["key", "rotate", ...flags], 8, /has a cluster key/);
    await fixture.node(2).stop();
    rmSync(keyFile(2));
    expect((await fixture.run(["up", "--id", "2"], on(2))).stderr).toContain("CLUSTER_KEY_MISSING");
  });
});

describe("a key file from the middle of a rotation", () => {
  // A joining node drops the previous key within moments, and then only its file is outdated.
  const reason = /cannot join, because .* has missed .* of a key rotation/;

  it.each([
    ["a first key", false],
    ["another key", true],
  ])("lets no node join after the rotation to %s", async (_, hasKey) => {
    const { fixture, keyFile, up, copyTo } = createMachines();
    const keyFlags = ["--key-file", keyFile(1)];
    if (hasKey) await fixture.mustRun(["key", "new", ...keyFlags]);
    await up(1, "--size", "1").ready();
    await fixture.mustRun(["key", "rotate", ...keyFlags]);
    copyTo(2);
    const { stderr } = await fixture.run(["key", "rotate", "--finish", ...keyFlags]);
    expect(stderr).toMatch(/replace its copies on client machines/);
    await fixture.node(1).waitForLine(/accepts only the cluster key/);

    // The command starts first, so it must also examine a node that connects while it waits.
    const add = ["members", "add", "2", "--timeout", "30s", ...keyFlags];
    const refused = fixture.run(add);
    const node = up(2, "--join-only");
    expect(await refused).toMatchObject({ code: 8, stderr: expect.stringMatching(reason) });
    await expectFailure(fixture, [...add, "--learner"], 8, keyFile(2));
    const options = { keyFile: keyFile(1), multicastPort: fixture.multicastPort };
    await using client = await RaftClient.connect({ ...options, loopbackOnly: true });
    await expect(client.addMember(2, { timeoutMs: 30_000 })).rejects.toThrow(reason);

    copyTo(2);
    await node.waitForLine(/accepts only the cluster key/);
    await fixture.runUntil(add, 0);
  });

  it("replaces a member until another member has dropped the previous key", async () => {
    const { fixture, keyFile, on, up, copyTo } = createMachines();
    await fixture.mustRun(["key", "new", "--key-file", keyFile(1)]);
    for (const id of [2, 3]) copyTo(id);
    for (const id of IDS) up(id);
    await fixture.ready();
    const restartEmpty = async (): Promise<void> => {
      await fixture.node(3).stop();
      rmSync(fixture.dataDirOf(3), { recursive: true });
      await waitForText(up(3, "--join-only"), /cannot rejoin/);
    };
    const replace = ["members", "replace", "3", "--timeout", "30s", "--key-file", keyFile(1)];

    // Node 2 accepts only one key, like a member that has finished, but that key is the old one.
    await fixture.mustRun(["key", "rotate"], on(1));
    copyTo(3);
    await restartEmpty();
    await fixture.mustRun(replace);

    // Only the file of a follower is finished.
    copyTo(2);
    await fixture.runUntil(["transfer-leader", "2", "--key-file", keyFile(1)], 0);
    await fixture.runUntil(["key", "rotate", "--finish", "--key-file", keyFile(1)], 0);
    await fixture.node(1).waitForLine(/accepts only the cluster key/);
    expect((await fixture.run(["members", "add", "3"], on(1))).code).toBe(0);
    await restartEmpty();
    await expectFailure(fixture, replace, 8, reason);
  });

  it("keeps an open etcd port plain until its own node has the finished file", async () => {
    const { fixture, keyFile, on, up, copyTo, expectStatus } = createMachines();
    const ports = await freePorts(2);
    const flags = (id: number) => [
      "--size",
      "2",
      "--etcd",
      `0.0.0.0:${ports[id - 1]}`,
      "--etcd-insecure",
    ];
    const isPlain = async (id: number): Promise<boolean> =>
      (await fetch(`http://127.0.0.1:${ports[id - 1]}/version`).catch(() => null))?.ok === true;
    for (const id of [1, 2]) up(id, ...flags(id));
    await fixture.ready();
    await fixture.mustRun(["key", "rotate", "--key-file", keyFile(1)]);
    copyTo(2);
    await expectStatus(0, /key rotate --finish/);
    // Node 1 follows its file, but its port stays plain, because the node has started with a key.
    await fixture.node(1).stop();
    await up(1, ...flags(1)).ready();
    const { code, stderr } = await fixture.run(["key", "rotate", "--finish"], on(1));
    expect([code, stderr]).toEqual([
      0,
      expect.stringContaining("Nodes 1 and 2 may still accept clients without a key"),
    ]);
    expect(stderr).toContain("stays plain until you restart it without that option");
    expect([await isPlain(1), await isPlain(2)]).toEqual([true, true]);
    await expectStatus(
      6,
      /not finished on node 2, where clients without a cluster key are[^]*copy \S+ of node 1 to/,
    );

    // A node without a key can still reach the leader. It must not join, with or without the file.
    await fixture.runUntil(["transfer-leader", "2", "--key-file", keyFile(1)], 0);
    const [port] = await freePorts(1);
    const joining = up(3, "--join-only", "--etcd", `0.0.0.0:${port}`, "--etcd-insecure");
    const add = ["members", "add", "3", "--timeout", "30s", "--key-file", keyFile(1)];
    await expectFailure(fixture, add, 8, /missed the end .* accepts clients without a cluster key/);
    copyFileSync(keyFile(2), keyFile(3));
    await joining.waitForLine(/loaded the new cluster key/);
    await expectFailure(fixture, add, 8, /missed the end .* accepts clients without a cluster key/);

    copyTo(2);
    await until("the port of node 2 requires TLS", async () => !(await isPlain(2)));
  });

  it.skipIf(Bun.which("curl") === null)(
    "lets no gateway accept the old certificates after the rotation",
    async () => {
      const { fixture, keyFile, on, up, copyTo } = createMachines();
      const issue = async (out: string): Promise<CredentialPaths> => {
        const args = ["key", "cert", "app", "--all-keys", "--json", "--out", out];
        return JSON.parse(await fixture.mustRun(args, on(1)));
      };
      const reads = async ({ ca, cert, key }: CredentialPaths, port: number): Promise<boolean> => {
        const files = ["--cacert", ca, "--cert", cert, "--key", key];
        const args = ["-s", "--noproxy", "*", ...files, `https://127.0.0.1:${port}/log`];
        return (await fixture.run(args, { program: "curl" })).stdout.includes("secret");
      };
      await fixture.mustRun(["key", "new", "--key-file", keyFile(1)]);
      await up(1, "--size", "1").ready();
      await fixture.mustRun(["send", "secret"], on(1));
      const oldFiles = await issue("old");
      await fixture.mustRun(["key", "rotate"], on(1));
      const newFiles = await issue("new");
      // This client trusts the new CA too, so that only the gateway can refuse the connection.
      const retired = { ...oldFiles, ca: newFiles.ca };
      copyTo(2);
      const [nodePort, separatePort, latePort] = (await freePorts(3)) as [number, number, number];
      const serve = (port: number) => fixture.start(["http", String(port), "--http-tls"], on(2));
      up(2, "--join-only", "--http", String(nodePort), "--http-tls");
      serve(separatePort);
      for (const port of [nodePort, separatePort])
        await until("the old certificate works", () => reads(retired, port));

      await fixture.mustRun(["key", "rotate", "--finish"], on(1));
      for (const port of [nodePort, separatePort]) {
        await until("the old certificate is refused", async () => !(await reads(retired, port)));
        expect(await reads(newFiles, port)).toBe(true);
      }
      await serve(latePort).waitForLine(/http\.listening/);
      expect(await reads(retired, latePort)).toBe(false);
      await until("the new certificate works", () => reads(newFiles, latePort));
    },
  );
});
