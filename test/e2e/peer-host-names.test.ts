/**
 * Tests host names in `--peers`, with a DNS server that does not respond and with names that become
 * resolvable only later.
 */
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { childPids, isAlive } from "../bench/process-use.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";
import { until } from "../support/e2e/wait.ts";

/** How long a lookup blocks. A write that waited for one would exceed `SEND_TIMEOUT`. */
const LOOKUP_SECONDS = 30;
const SEND_TIMEOUT = "15s";
/** How long the test sends entries while the nodes try to resolve the address of a stopped node. */
const SEND_DURATION_MS = 5_000;
/** Ends a process that waits for a dropped query, whether to connect or to exit. */
const timeoutMs = (LOOKUP_SECONDS - 5) * 1_000;

/** A statement after which a program cannot start a child process. */
const ENLARGE_ENVIRONMENT = `process.env.LARGE = "x".repeat(2_000_000);`;

/**
 * Bundles a user's program, and returns its path. The program can use `RaftClient`,
 * `systemResolve`, the `lookup` of Node.js, and `children`, which lists its child processes.
 */
function bundleProgram(body: string): string {
  const cwd = temporaryDirectory("program");
  const source = (path: string) => JSON.stringify(join(import.meta.dirname, "../../src", path));
  const program = `import { subscribe } from "node:diagnostics_channel";
    import { lookup } from "node:dns/promises";
    import { RaftClient } from ${source("index.ts")};
    import { systemResolve } from ${source("network/discovery/resolver.ts")};
    const children = [];
    subscribe("child_process", (message) => children.push(message.process));
    ${body}`;
  writeFileSync(join(cwd, "main.ts"), program);
  const build = ["build", "--target=node", "--outfile=main.mjs", "main.ts"];
  execFileSync(process.execPath, build, { cwd });
  return join(cwd, "main.mjs");
}

describe.skipIf(noLanReason !== null)("host names in --peers", () => {
  it("do not delay appends if the DNS server does not respond", async () => {
    const [machine] = createLan(1) as [LanHost];
    machine.setHostNames({}, LOOKUP_SECONDS);
    await machine.bootstrap(3, "--peers", "lab-01.example,lab-02.example,lab-03.local");
    // The nodes resolve the host names repeatedly as long as a member is unreachable.
    await machine.node(3).stop();
    for (const endMs = performance.now() + SEND_DURATION_MS; performance.now() < endMs;) {
      const sent = await machine.run(["send", "-q", "an entry", "--timeout", SEND_TIMEOUT]);
      expect(sent).toMatchObject({ code: 0 });
    }
  });

  it("leave no lookup running after a signal has ended raft send", async () => {
    const [machine] = createLan(1) as [LanHost];
    machine.setHostNames({}, LOOKUP_SECONDS);
    const command = machine.start(["send", "x", "--peers", "lab-01.example", "--timeout", "60s"]);
    const lookup = await until("the lookup starts", () => childPids(command.pid)[0]);
    const listSockets = () => machine.mustRun(["-Hunp", "dport", "53"], { program: "ss" });
    await until("it waits for DNS", async () => (await listSockets()).includes(`pid=${lookup},`));
    await command.stop();
    await until("the lookup ends", () => !isAlive(lookup), (LOOKUP_SECONDS / 2) * 1_000);
  });

  it("stand for all of their addresses, for nodes and for clients", async () => {
    const machines = createLan(4);
    const [client, ...servers] = machines as [LanHost, ...LanHost[]];
    for (const machine of machines) {
      machine.dropMulticastAndBroadcast();
      machine.setHostNames({ cluster: servers.map(({ address }) => address) });
    }
    const nodes = servers.map((machine, at) => machine.up(at + 1, "--peers", "cluster"));
    await Promise.all(nodes.map((node) => node.ready()));
    await nodes[0]!.kill();
    await client.mustRun(["send", "without the first address", "--peers", "cluster"]);
  });

  it("appear with their addresses in the messages of a client and of a waiting node", async () => {
    const [machine] = createLan(1) as [LanHost];
    machine.setHostNames({ lab: ["10.77.0.9", "10.77.0.8"] });
    const resolved = /The peer "lab" resolved to 10\.77\.0\.8 and 10\.77\.0\.9\./;
    await expectFailure(machine, ["status", "--peers", "lab", "--timeout", "3s"], 3, resolved);
    await machine.up(1, "--peers", "lab").waitForLine(resolved);
  });

  it("let nodes behind firewalls connect as soon as DNS starts to resolve the names", async () => {
    const [first, second] = createLan(2) as [LanHost, LanHost];
    for (const machine of [first, second]) {
      machine.dropUnsolicited();
      machine.setHostNames({});
    }
    const nodes = [
      first.up(1, "--size", "2", "--peers", "lab-02"),
      second.up(2, "--size", "2", "--peers", "lab-01"),
    ];
    await Promise.all(nodes.map((node) => node.waitForLine(/cannot resolve the peer "lab-0/)));
    for (const machine of [first, second])
      machine.setHostNames({ "lab-01": first.address, "lab-02": second.address });
    await Promise.all(nodes.map((node) => node.ready()));
  });
});

describe.skipIf(noLanReason !== null).each([
  { dropped: "AAAA", family: "IPv4" },
  { dropped: "A", family: "IPv6" },
] as const)("a name server that drops $dropped queries", ({ family }) => {
  /** Starts a cluster of one node, which the other machine can find only by name. */
  async function setUp() {
    const [server, other] = createLan(2, onTestFinished, family) as [LanHost, LanHost];
    for (const machine of [server, other]) {
      machine.dropMulticastAndBroadcast();
      await machine.startNameServer(server.address, LOOKUP_SECONDS);
    }
    await server.bootstrap(1, "--listen", family === "IPv4" ? "lab.example" : "::");
    return { server, other };
  }

  it("does not keep a command or a node from the cluster", async () => {
    const { server, other } = await setUp();
    const peers = ["--peers", "lab.example"];
    await other.mustRun(["send", "x", ...peers, "--timeout", SEND_TIMEOUT], { timeoutMs });
    other.up(2, "--size", "1", "--listen", other.address, ...peers);
    await server.mustRun(["members", "add", "2", "--timeout", SEND_TIMEOUT]);
  });

  it.each([
    // Node.js cannot cancel a lookup, so its exit waits for the dropped query.
    { runtime: "node", waitsForExit: false },
    { runtime: process.execPath, waitsForExit: true },
  ])("does not keep a program on $runtime from the cluster", async ({ runtime, waitsForExit }) => {
    const { other } = await setUp();
    const program = `
      const client = await RaftClient.connect({ peers: ["a.example", "b.example", "c.example"] });
      await client.send("x", { timeoutMs: 15_000 });
      // The dropped queries of the first client must not hold up the lookups of another.
      const second = await RaftClient.connect({ peers: ["d.example"] });
      await second.send("y");
      // Node.js runs only two lookups at a time, so the program's own could wait for those of raft.
      await lookup("own.example", { family: ${family.at(-1)} });
      await Promise.all([client.close(), second.close()]);
      console.log("closed");`;
    const args = [bundleProgram(program)];
    if (waitsForExit) await other.mustRun(args, { program: runtime, timeoutMs });
    else await other.start(args, { program: runtime }).waitForLine(/^closed$/, timeoutMs);
  });

  const help = execFileSync("node", ["--help"], { encoding: "utf8" });
  const permissionFlags = [
    /--(experimental-)?permission/.exec(help)![0],
    "--allow-fs-read=*",
    ...(/--allow-net/.exec(help) ?? []),
  ];

  it.each([
    ["its environment is too large", [], ENLARGE_ENVIRONMENT],
    ["it has no permission", permissionFlags, ""],
    ["it has Node.js built in", [], `process.execPath = "/opt/app";`],
  ])("does not hold up a program that starts no child because %s", async (_, flags, preamble) => {
    const { other } = await setUp();
    const path = bundleProgram(`${preamble}
      const { signal } = new AbortController();
      for (const name of ["a.example", "b.example", "c.example"])
        await new Promise((resolve) => systemResolve(name, signal, resolve));
      if (children.every(({ pid }) => pid === undefined)) console.log("resolved");`);
    await other.start([...flags, path], { program: "node" }).waitForLine(/^resolved$/, timeoutMs);
  });

  it("makes the callers on Node.js share one child, until the last of them aborts", async () => {
    const { other } = await setUp();
    const path = bundleProgram(`
      const resolveFor = ({ signal }) =>
        new Promise((resolve) => systemResolve("lab.example", signal, resolve));
      const [first, second, late] = [1, 2, 3].map(() => new AbortController());
      await Promise.all([first, second].map(resolveFor));
      while (children.length === 0) await new Promise((resolve) => setTimeout(resolve, 10));
      await resolveFor(late);
      const states = [first, second, late].map((caller) => {
        caller.abort();
        return children.map(({ killed }) => (killed ? "killed" : "running"));
      });
      console.log(states.join(" "));`);
    const program = other.start([path], { program: "node" });
    await program.waitForLine(/^running running killed$/, timeoutMs);
  });
});

describe("a user's program that Bun has compiled with the library", () => {
  it.each([[[]], [["--trim"]]])("resolves host names (options: %j)", (flags) => {
    const cwd = temporaryDirectory("program");
    const resolver = join(import.meta.dirname, "../../src/network/discovery/resolver.ts");
    const program = `import { systemResolve } from ${JSON.stringify(resolver)};
      if (process.argv.length > 2) throw new Error("the lookup has started this program again");
      await systemResolve("localhost", new AbortController().signal, ([ip]) => console.log(ip));`;
    writeFileSync(join(cwd, "main.ts"), program);
    execFileSync(process.execPath, ["build", "--compile", ...flags, "main.ts"], { cwd });
    expect(execFileSync(join(cwd, "main"), { encoding: "utf8" })).toMatch(/^127\.0\.0\.1$/m);
  });
});

describe("a user's program on Node.js", () => {
  it.skipIf(noLanReason !== null).each([
    ["is idle", ""],
    ["is busy meanwhile", "for (const endMs = Date.now() + 1_000; Date.now() < endMs; );"],
  ])("resolves a quick host name without a child process if it %s", async (_, work) => {
    const [machine] = createLan(1) as [LanHost];
    machine.setHostNames({ lab: ["10.77.0.9", "fd00::9"] });
    const path = bundleProgram(`setImmediate(() => { ${work} });
      await systemResolve("lab", new AbortController().signal, ([ip]) => console.log(ip));
      process.exitCode = children.length;`);
    expect(await machine.mustRun([path], { program: "node" })).toBe("10.77.0.9\nfd00::9\n");
  });

  it.skipIf(noLanReason !== null).each([[["dead", "lab"]], [["lab", "dead"]]])(
    "reaches the cluster and resolves its own names if one of %j gets no response",
    async (peers) => {
      const [server, other] = createLan(2) as [LanHost, LanHost];
      for (const machine of [server, other]) machine.dropMulticastAndBroadcast();
      other.setHostNames({ lab: server.address, database: server.address }, LOOKUP_SECONDS);
      await server.bootstrap(1);
      const path = bundleProgram(`
        const client = await RaftClient.connect({ peers: ${JSON.stringify(peers)} });
        await client.send("x", { timeoutMs: 15_000 });
        await lookup("database", { family: 4 });
        console.log("done");
        await client.close();`);
      await other.start([path], { program: "node" }).waitForLine(/^done$/, timeoutMs);
    },
  );
});

describe("a host name in --listen", () => {
  it("makes the node listen on the name's address", async () => {
    const fixture = createFixture();
    await fixture.bootstrap(1, "--listen", "localhost");
    expect(fixture.formatNodeOutput()).toMatch(/starting node 1 .* on 127\.0\.0\.1:/);
    await fixture.mustRun(["send", "hello"]);
  });

  it.skipIf(process.platform !== "linux")("stays a name in a systemd unit", async () => {
    const args = ["up", "--id", "1", "--listen", "localhost", "--print-systemd-unit"];
    expect(await createFixture().mustRun(args)).toMatch(/--listen[ =]localhost/);
  });

  it("is refused with a port", async () => {
    await expectFailure(createFixture(), ["up", "--id", "1", "--listen", "lab:7401"], 2, "--port");
  });
});
