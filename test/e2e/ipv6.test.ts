/**
 * Tests clusters on machines that have only IPv6, mistakes in the choice of the family, and that
 * IPv4 clusters do not depend on IPv6. See also ipv6-guards.test.ts. The library under Node.js is
 * tested in package.test.ts.
 */
import { randomBytes } from "node:crypto";
import { copyFileSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { LiveUpdate } from "../../src/web/portable/api.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, until, waitForText } from "../support/e2e/cluster-fixture.ts";
import {
  bootstrapLan,
  createDualStackLan,
  createIpv6Lan,
  createLan,
  type LanHost,
  noLanReason,
  waitForSavedAddresses,
  WITHOUT_IPV6_SOCKETS,
} from "../support/e2e/lan-fixture.ts";
import { UiFixture } from "../support/e2e/ui-fixture.ts";

type FourHosts = [LanHost, LanHost, LanHost, LanHost];

const LARGEST_ENTRY = randomBytes(1_048_576).toString("hex");
const CURL = { program: "curl" };
/** The arguments with which curl waits until a server responds successfully. */
const PATIENT_GET = ["-fsS", "--retry", "30", "--retry-delay", "1", "--retry-all-errors"];

/** Creates a cluster key on the first machine, and copies it to the others. */
async function shareKey(machines: readonly LanHost[]): Promise<void> {
  for (const machine of machines)
    machine.env["RAFT_KEY_FILE"] = join(machine.directory, "raft.key");
  const [source = "", ...copies] = machines.map(({ env }) => env["RAFT_KEY_FILE"]!);
  await machines[0]!.mustRun(["key", "new"]);
  for (const copy of copies) copyFileSync(source, copy);
}

/** Checks the entries of the log. `LARGEST_ENTRY` appears as "largest", to keep failures short. */
async function expectLog(machine: LanHost, entries: readonly string[]): Promise<void> {
  const lines = (await machine.mustRun(["log", "--raw"])).trimEnd().split("\n");
  const shorten = (line: string) => (line === LARGEST_ENTRY ? "largest" : line.slice(0, 100));
  expect(lines.map(shorten)).toEqual(entries);
}

/** Checks that `raft ui` on a machine receives the events of all three nodes. */
async function expectLivePage(machine: LanHost): Promise<void> {
  const ui = await UiFixture.start(machine);
  const url = `http://127.0.0.1:${ui.http.port}/api/live?cursor=0`;
  const request = [...PATIENT_GET, "--oauth2-bearer", ui.token, url];
  await until("the page shows a healthy cluster of three nodes", async () => {
    const { health, nodes } = JSON.parse(await machine.mustRun(request, CURL)) as LiveUpdate;
    const live = nodes.filter((node) => node.state && !node.down && !node.noEventsReason);
    return health.level === "healthy" && live.length === 3;
  });
  await ui.process.stop();
}

describe.skipIf(noLanReason !== null)("a cluster on machines that have only IPv6", () => {
  it.each(["multicast", "one seed and a key"])(
    "serves clients, and survives lost nodes, a recovery and a restore with %s",
    async (discovery) => {
      const machines = createIpv6Lan(4);
      const [first, second, third, spare] = machines as FourHosts;
      const members = [first, second, third];
      const peers = (seed: string) => (discovery === "multicast" ? [] : ["--peers", seed]);
      if (discovery !== "multicast") {
        for (const machine of machines) machine.dropMulticastAndBroadcast();
        third.setHostNames({ seed: first.address });
        await shareKey(machines);
      }
      first.up(1, "--listen", "::");
      second.up(2, "--listen", "::", ...peers("[2001:DB8:0::1]:7401"));
      third.up(3, "--listen", third.address, ...peers("seed"));
      await Promise.all(members.map((machine) => machine.ready()));

      const status = await third.runUntil(["status", "--check"], 0);
      for (const { id, address } of members) expect(status).toContain(`[${address}]:740${id}`);
      await spare.mustRun(["send", "-", ...peers(second.address)], { stdin: LARGEST_ENTRY });
      const job = [second.executable, "send", "under the lock", "--timeout", "20s"];
      await second.mustRun(["lock", "job", "--", ...job]);
      const entries = ["largest", "under the lock"];
      await expectLivePage(third);
      const backup = join(spare.directory, "backup");
      // Without a key, only the machine of a member may make a backup.
      const reader = discovery === "multicast" ? third : spare;
      await reader.mustRun(["backup", backup, "--timeout", "20s", ...peers(first.address)]);

      for (const [at, lost] of members.entries()) {
        const next = members[(at + 1) % members.length]!;
        await lost.node(lost.id).kill();
        entries.push(`without node ${lost.id}`);
        await next.mustRun(["send", entries.at(-1)!]);
        await lost.restart(lost.id).ready();
        await next.waitUntilHealthy();
      }

      await third.node(3).kill();
      await spare.up(3, "--listen", "::", ...peers(second.address)).waitForLine(/replace 3/);
      await first.mustRun(["members", "replace", "3", "--timeout", "20s"]);
      expect(await spare.runUntil(["status", "--check"], 0)).toContain(`[${spare.address}]:7403`);
      await expectLog(spare, entries);

      await Promise.all([first.node(1).kill(), second.node(2).kill()]);
      await spare.mustRun(["recover", "--yes"]);
      await spare.restart(3).ready();
      await expectLog(spare, entries);

      await spare.node(3).kill();
      const restore = await third.run(["restore", backup, "--id", "4"]);
      expect(restore).toMatchObject({ code: 0, stderr: "" });
      await third.up(4, "--listen", "::").ready();
      await expectLog(third, entries.slice(0, 2));
    },
  );
});

describe.skipIf(noLanReason !== null)("raft restore", () => {
  it.each([
    { family: "IPv6", create: createIpv6Lan, listen: "::", otherAddress: "10.77.0.9" },
    { family: "IPv4", create: createLan, listen: "0.0.0.0", otherAddress: "2001:db8::9" },
  ])(
    "refuses beside a running $family cluster, and warns on a machine without $family",
    async ({ family, create, listen, otherAddress }) => {
      const {
        others: [member],
      } = await bootstrapLan(create(2), "--listen", listen);
      await member.mustRun(["send", "one"]);
      await member.mustRun(["backup", "backup", "--timeout", "20s"]);
      // A backup does not record the family, so the command takes it from the data of this node.
      await waitForSavedAddresses(member);
      await member.node(member.id).stop();
      const restore = ["restore", "backup", "--id", "3"];
      await expectFailure(member, restore, 8, /is already running under the cluster name/);
      member.changeAddress(otherAddress);
      expect((await member.run(restore)).stderr).toMatch(
        new RegExp(`warning: .*no ${family} address.*cannot check whether cluster`),
      );
    },
  );
});

describe.skipIf(noLanReason !== null)("an IPv4 node", () => {
  it.each([
    { mistake: "on a machine with only IPv6", create: createIpv6Lan, flags: [] },
    { mistake: "with an IPv6 peer", create: createDualStackLan, flags: ["--peers", "2001:db8::2"] },
  ])("advises --listen :: with a key, and keeps waiting, $mistake", async ({ create, flags }) => {
    const [first, second] = create(2) as FourHosts;
    const node = first.up(1, "--size", "2", ...flags);
    await waitForText(node, /WARN.*--listen ::.*\bkey\b/s);
    // A late DHCP response, or a peer that discovery finds, still lets the cluster form.
    for (const machine of [first, second]) machine.addAddress(`10.77.1.${machine.id}`);
    second.up(2, "--size", "2");
    await node.ready();
  });

  it.each(["--id 1 --size 1", "--local 3"])(
    "and its services open no IPv6 UDP socket on a machine with both families (%s)",
    async (options) => {
      const [machine] = createDualStackLan(1) as FourHosts;
      const up = `up ${options} --etcd 2379 --http 8080 --ui`;
      const node = machine.start(up.split(" "));
      await node.ready();
      await machine.mustRun(["kv", "put", "color", "green"]);
      await machine.mustRun([...PATIENT_GET, "http://127.0.0.1:8080/log"], CURL);
      // The file has a heading, and a line for each socket of any process on the machine.
      const listSockets = () =>
        readFileSync(`/proc/${node.pid}/net/udp6`, "utf8").trimEnd().split("\n").slice(1);
      expect(listSockets()).toEqual([]);

      const follow = ["log", "--follow", "--raw"];
      await machine.mustRun(["send", "one"]);
      await machine.start(follow, { env: { RAFT_LOOPBACK: "1" } }).waitForLine(/^one$/);
      expect(listSockets()).toEqual([]);
      await machine.start(follow).waitForLine(/^one$/);
      expect(listSockets()).not.toEqual([]);
    },
  );
});

describe.skipIf(noLanReason !== null)("nodes that use different families", () => {
  it.each([
    { place: "three machines", count: 3, ipv6Ids: [3] },
    { place: "one machine", count: 1, ipv6Ids: [3] },
    { place: "one machine", count: 1, ipv6Ids: [2, 3] },
  ])(
    "form no cluster on $place, and the status says why (IPv6 nodes: $ipv6Ids)",
    async ({ count, ipv6Ids }) => {
      const machines = createDualStackLan(count);
      const nodes = [1, 2, 3].map((id) =>
        machines[(id - 1) % count]!.up(id, ...(ipv6Ids.includes(id) ? ["--listen", "::"] : [])),
      );
      for (const machine of machines)
        expect(await machine.runUntil(["status"], /different IP families/)).not.toMatch(
          /firewall/i,
        );
      const { code, stderr } = await machines[0]!.run(["send", "one", "--timeout", "3s"]);
      expect(code, stderr).toBe(4);
      expect(stderr).toContain("different IP families");
      expect(stderr).not.toMatch(/firewall/i);
      for (const node of nodes) expect(node.lines.join("\n")).not.toContain("ready:");
    },
  );
});

describe.skipIf(noLanReason !== null)("nodes and commands", () => {
  it.each([
    { kernel: "disable_ipv6", option: "ipv6/conf/all/disable_ipv6" },
    { kernel: "no IPv6 sockets", wrapper: WITHOUT_IPV6_SOCKETS },
    { kernel: "bindv6only", option: "ipv6/bindv6only" },
    { kernel: "bindv6only and --listen ::", option: "ipv6/bindv6only", flags: ["--listen", "::"] },
  ])("work with $kernel", async ({ option, wrapper = [], flags = [] }) => {
    const machines = createDualStackLan(2);
    const [server, client] = machines as FourHosts;
    if (option !== undefined) for (const machine of machines) machine.setKernelOption(option, 1);
    const node = server.start(["up", "--id", "1", "--size", "1", "--insecure", ...flags], {
      wrapper,
    });
    await node.ready();
    await client.mustRun(["kv", "put", "color", "green"], { wrapper });
    expect(await server.mustRun(["kv", "get", "color"], { wrapper })).toBe("green\n");
    for (const machine of machines) {
      const status = await machine.run(["status", "--check", "--timeout", "20s"], { wrapper });
      expect(status).toMatchObject({ code: 0, stderr: "" });
      expect(status.stdout).not.toMatch(/IPv6|EAFNOSUPPORT|multicast/);
    }
    expect(node.lines.filter((line) => / (WARN|ERROR) +\[(network|discovery)/.test(line))).toEqual(
      [],
    );
  });
});

describe("an IPv6 address that cannot work", () => {
  it.each([
    ["up --id 1 --listen ::1", /use --listen 127\.0\.0\.1/],
    ["up --id 1 --listen fe80::1%eth0", /zone/],
    ["up --id 1 --listen fe80::1", /link-local/],
    ["up --id 1 --listen :: --peers [fe80::1%eth0]:7401", /zone/],
    ["status --peers 2001:db8::1%eth0", /zone/],
  ])("is refused: raft %s", async (command, reason) => {
    await expectFailure(createFixture(), command.split(" "), 2, reason);
  });
});
