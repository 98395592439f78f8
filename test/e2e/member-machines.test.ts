/** Tests which machines get the data of a cluster without a key, on a simulated LAN. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { textChecksum } from "../../src/formats/bytes.ts";
import { IDENTITY_FILE } from "../../src/storage/directory/files.ts";
import type { LiveUpdate } from "../../src/web/portable/api.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { until, waitForText } from "../support/e2e/cluster-fixture.ts";
import {
  bootstrapLan,
  createIpv6Lan,
  createLan,
  type LanHost,
  noLanReason,
} from "../support/e2e/lan-fixture.ts";
import { UiFixture } from "../support/e2e/ui-fixture.ts";

const REFUSAL =
  /only to the machines of its members; run the command on .* or set up a cluster key/s;

type FourHosts = [LanHost, LanHost, LanHost, LanHost];

const POLL = { timeout: 20_000 };

/** Returns the body of an HTTP response, followed by its status. */
async function curl(host: LanHost, url: string): Promise<string> {
  return (await host.run(["-s", "-w", " %{http_code}", url], { program: "curl" })).stdout.trimEnd();
}

/** Uses the store, the log and a lock from `host`. */
async function useData(host: LanHost, ...flags: string[]): Promise<void> {
  await host.mustRun(["kv", "put", "color", `blue ${host.id}`, ...flags]);
  expect(await host.mustRun(["kv", "get", "color", ...flags])).toContain(`blue ${host.id}`);
  await host.mustRun(["log", ...flags]);
  await host.mustRun(["lock", "job", ...flags, "--", "true"]);
}

/** Moves the times of contact in a stopped node's identity into the past, as if time had passed. */
function backdateContacts(directory: string, elapsedMs: number): void {
  const path = join(directory, IDENTITY_FILE);
  const content: unknown = JSON.parse(readFileSync(path, "utf8").split("\n")[0]!);
  const body = JSON.stringify(content, (name, value: number) =>
    name === "atMs" ? value - elapsedMs : value,
  );
  writeFileSync(path, `${body}\n${textChecksum(body)}\n`);
}

describe.skipIf(noLanReason !== null)("a cluster without a key", () => {
  it("lets another machine only append and ask for the status, until it is --insecure", async () => {
    const [member, outsider] = createLan(2) as [LanHost, LanHost];
    await member.up(1, "--size", "1").ready();
    await member.mustRun(["send", "hunter1"]);
    await member.mustRun(["kv", "put", "password", "hunter2"]);

    for (const args of [
      ["send", "hello"],
      ["leader"],
      ["status", "--verbose"],
      ["status", "--json"],
    ])
      expect(await outsider.mustRun(args)).not.toMatch(/hunter|password/);
    for (const args of [
      ["log"],
      ["log", "--stale", "--follow"],
      ["kv", "get", "password"],
      ["kv", "delete", "password"],
      ["kv", "watch", "password"],
      ["lock", "job", "--", "true"],
      ["backup", join(outsider.directory, "copy")],
    ]) {
      const { code, stdout, stderr } = await outsider.run(args);
      expect({ args, code, stdout }).toEqual({
        args,
        code: args[0] === "lock" ? 125 : 8,
        stdout: "",
      });
      expect(stderr).toMatch(REFUSAL);
    }
    expect(await member.mustRun(["kv", "get", "password"])).toContain("hunter2");

    await member.node(1).stop();
    await member.up(1, "--insecure").ready();
    await useData(outsider);
  });

  it.each([
    ["IPv4", createLan, "10.77.0.10", (host: LanHost) => `10.77.0.10${host.id}`],
    ["IPv6", createIpv6Lan, "2001:db8::10", (host: LanHost) => host.address],
  ] as const)(
    "serves a member's machine at another %s address, even after its node has stopped",
    async (_, create, prefix, listenOf) => {
      const hosts = create(3);
      // Clients send from the first IPv4 address, and from the latest IPv6 address.
      for (const host of hosts) host.addAddress(`${prefix}${host.id}`);
      for (const host of hosts) host.up(host.id, "--listen", listenOf(host));
      await Promise.all(hosts.map((host) => host.ready()));
      const last = hosts[2]!;
      await until("every node serves the machine", async () => {
        const reads = hosts.map(({ id }) => last.run(["log", "--node", `${id}`]));
        return (await Promise.all(reads)).every(({ code }) => code === 0);
      });
      await last.node(3).stop();
      await useData(last);
    },
  );

  it("is ready at another machine's gateway, unless that offers the store or there is no leader", async () => {
    const [member, outsider] = createLan(2) as [LanHost, LanHost];
    await member.up(1, "--size", "1").ready();
    await outsider.start(["http", "8080"]).waitForLine(/http\.listening/);
    await outsider.start(["http", "8081", "--http-kv"]).waitForLine(/http\.listening/);
    const get = (path: string) => () => curl(outsider, `127.0.0.1:${path}`);
    await expect.poll(get("8080/readyz"), POLL).toMatch(/"ready":true.*only appends.* 200$/s);
    expect(await get("8080/log")()).toMatch(/ 403$/);
    await expect.poll(get("8081/readyz"), POLL).toMatch(/machines of its members.* 503$/s);
    await expect.poll(get("8081/readyz?exclude=services"), POLL).toMatch(/ 200$/);
    await member.node(1).stop();
    expect(await get("8080/readyz")()).toMatch(/ 503$/);
  });

  it("names loopback to a client that uses the gateway's address on the network", async () => {
    const [member] = createLan(1) as [LanHost];
    await member.up(1, "--size", "1", "--http", "0.0.0.0:8080").ready();
    await expect.poll(() => curl(member, "127.0.0.1:8080/log"), POLL).toMatch(/ 200$/);
    const refusal = await curl(member, `${member.address}:8080/log`);
    expect(refusal).toContain(`comes from ${member.address}.`);
    expect(refusal).toMatch(/use 127\.0\.0\.1.* 403$/s);
  });

  it("shows the refusal on the page of another machine, and no entry", async () => {
    const [member, outsider] = createLan(2) as [LanHost, LanHost];
    await member.up(1, "--size", "1").ready();
    await member.mustRun(["send", "hunter1"]);
    const ui = await UiFixture.start(outsider);
    const url = `http://127.0.0.1:${ui.http.port}/api/live?cursor=0`;
    await until("the page has the reason", async () => {
      const text = await outsider.mustRun(["-fsS", "--oauth2-bearer", ui.token, url], {
        program: "curl",
      });
      expect(text).not.toContain("hunter");
      return REFUSAL.test((JSON.parse(text) as LiveUpdate).nodes[0]?.noEventsReason ?? "");
    });
  });

  it("serves a container on the machine of its only node", async () => {
    const [member, container] = createLan(2) as [LanHost, LanHost];
    await member.up(1, "--size", "1").ready();
    container.moveIntoClientContainer(member, true);
    await useData(container, "--peers", member.address);
  });

  it("serves a container through another node if the leader cannot recognize it", async () => {
    const [first, second, third, container] = createLan(4) as FourHosts;
    await bootstrapLan([first, second, third]);
    container.moveIntoClientContainer(first, false);
    await first.mustRun(["transfer-leader", "1"]);
    const peers = ["--peers", [first, second, third].map(({ address }) => address).join()];
    await expectFailure(container, ["log", "--node", "1", ...peers], 8, REFUSAL);
    await useData(container, ...peers);
  });

  it("serves the host of a container whose node leads, through another member", async () => {
    const [first, second, third, machine] = createLan(4) as FourHosts;
    first.moveIntoContainer(machine, false);
    machine.dropMulticastAndBroadcast();
    const peers = ["--peers", [machine, second, third].map(({ address }) => address).join()];
    await bootstrapLan([first, second, third], ...peers);
    await second.mustRun(["transfer-leader", "1"]);
    // The host knows only its own node, which does not know its address.
    const own = ["--peers", "172.17.0.2:7401"];
    await expectFailure(
      machine,
      ["log", "--node", "1", ...own],
      8,
      /from 172\.17\.0\.1, .*container/s,
    );
    await useData(machine, ...own);
    await machine.mustRun(["transfer-leader", "2", ...own]);
  });

  it("refuses the address of a member that has been absent for 30 minutes, also after a restart", async () => {
    const [first, second, third] = createLan(3) as [LanHost, LanHost, LanHost];
    await bootstrapLan([first, second, third]);
    await useData(third);
    await third.node(3).stop();
    const restartAfter = async (minutes: number) => {
      for (const host of [first, second]) {
        await host.node(host.id).stop();
        backdateContacts(host.dataDirOf(host.id), minutes * 60_000);
      }
      await Promise.all([first, second].map((host) => host.up(host.id).ready()));
    };
    // The command beside the stopped node counts as contact, so these times do not add up.
    for (let count = 0; count < 2; count++) {
      await restartAfter(20);
      for (const id of ["1", "2"]) await third.mustRun(["log", "--node", id]);
    }
    for (let count = 0; count < 2; count++) await restartAfter(20);
    const refusal = /absent for over 30 minutes.*start node 3/s;
    await expectFailure(third, ["kv", "get", "color", "--timeout", "3s"], 4, refusal);
    // Another account cannot see the node's data, so only the members can tell it to wait.
    const otherAccount = { env: { XDG_STATE_HOME: join(third.directory, "other-account") } };
    const job = third.start(["lock", "job", "--", "echo", "ran"], otherAccount);
    await waitForText(job, /absent for over 30 minutes/);

    await second.node(2).stop();
    await first.node(1).stop();
    await Promise.all([first.up(1).ready(), third.up(3).ready()]);
    await third.mustRun(["log", "--node", "1"]);
    await job.waitForLine(/^ran$/);
  });

  it("keeps a machine with a node waiting, until that node has been added", async () => {
    const [member, newcomer] = createLan(2) as [LanHost, LanHost];
    await member.up(1, "--size", "1").ready();
    await member.mustRun(["send", "hello"]);
    await newcomer.up(2, "--join-only").waitForLine(/not a member/);
    const follower = newcomer.start(["log", "--follow"]);
    await expectFailure(newcomer, ["kv", "get", "a"], 4, /has the data of node 2\..* start node 2/);
    await member.mustRun(["members", "add", "2"]);
    await follower.waitForLine(/hello/);

    await member.mustRun(["members", "remove", "2"]);
    await until("the machine of the removed node is told the reason", async () =>
      REFUSAL.test((await newcomer.run(["log"])).stderr),
    );
  });

  it("does not wait for a stopped node that has never been part of a cluster", async () => {
    const [member, outsider] = createLan(2) as [LanHost, LanHost];
    await outsider.up(2).waitForLine(/waiting for/);
    await outsider.node(2).stop();
    await member.up(1, "--size", "1").ready();
    await expectFailure(outsider, ["log"], 8, REFUSAL);
  });
});
