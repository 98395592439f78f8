/** Tests that `raft up --id N` brings back a node with its cluster, addresses and services. */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, until, waitForText } from "../support/e2e/cluster-fixture.ts";
import { boundSocket, freePort } from "../support/sockets.ts";

/** Creates a machine on which only the options name the cluster. */
function createMachine() {
  return createFixture({ cluster: "lab", env: { RAFT_CLUSTER: "" } });
}

function isOpen(port: string): Promise<boolean> {
  return fetch(`http://127.0.0.1:${port}/version`, { keepalive: false }).then(
    () => true,
    () => false,
  );
}

async function waitUntilOpen(...ports: string[]): Promise<void> {
  for (const port of ports) await until(`port ${port} is open`, () => isOpen(port));
}

describe("raft up without the options of the previous start", () => {
  it("brings back the node and its services, also after a recovery, until one is turned off", async () => {
    const fixture = createMachine();
    const [http, etcd] = [String(await freePort()), String(await freePort())];
    const options = ["--cluster", "lab", "--http", http, "--etcd", etcd];
    await fixture.up(2, "--voters", "2", ...options).ready();
    await fixture.mustRun(["send", "kept"]);
    await fixture.node(2).stop();

    const env = { RAFT_ID: "2", RAFT_DETACH: "on" };
    const { stderr } = await fixture.run(["up"], { env });
    onTestFinished(async () => void (await fixture.run(["stop", "2"])));
    expect(stderr).toContain(`using the remembered options ${options.join(" ")}\n`);
    await waitUntilOpen(http, etcd);
    await fixture.mustRun(["stop", "2"]);

    await fixture.mustRun(["recover", "--yes"]);
    await fixture.up(2, "--etcd", "off").ready();
    await waitUntilOpen(http);
    expect(await isOpen(etcd)).toBe(false);
    expect(await fixture.mustRun(["log", "--raw"])).toBe("kept\n");
    const unit = await fixture.mustRun(["up", "--id", "2", "--print-systemd-unit"]);
    expect(unit).toContain(` up --id 2 --http ${http} --cluster lab `);
  });

  it("keeps the node and the option while the port of a service is in use", async () => {
    // The services must not take the value off for the name of a file.
    const fixture = createFixture({ env: { RAFT_KEY_FILE: "off" } });
    const port = await freePort();
    await fixture.up(1, "--size", "1", "--http", String(port)).ready();
    await fixture.node(1).stop();
    const occupant = Bun.serve({ hostname: "127.0.0.1", port, fetch: () => new Response() });
    onTestFinished(() => occupant.stop(true));
    const node = fixture.up(1);
    await waitForText(node, /EADDRINUSE[^]*--http off/);
    await occupant.stop(true);
    await waitUntilOpen(String(port));
  });

  it("brings back the services of --local", async () => {
    const fixture = createMachine();
    const http = String(await freePort());
    const first = fixture.start(["up", "--local", "1", "--http", http]);
    await first.ready();
    await first.stop();
    await fixture.start(["up", "--local", "1"]).ready();
    await waitUntilOpen(http);
  });

  it.each([[[]], [["--cluster", "lab"]]])(
    "brings back a crashed node of --local, only for this machine (%j)",
    async (flags) => {
      const fixture = createMachine();
      await fixture.start(["up", "--local", "3", ...flags]).ready();
      await fixture.mustRun(["stop", "2", "--kill"]);
      const node = fixture.start(["up", "--id", "2"], { env: { RAFT_LOOPBACK: "" } });
      const started = await node.waitForLine(/starting node 2/);
      expect(started.input).toContain(`cluster "${flags[1] ?? "local"}" on 127.0.0.1:`);
      await fixture.waitUntilHealthy();
    },
  );

  it("names the cluster of --local if it starts a node of another one", async () => {
    const fixture = createMachine();
    const demo = fixture.start(["up", "--local", "1"]);
    await demo.ready();
    await waitForText(fixture.up(2), /separate from .* "local"[^]* up --id 2 --cluster local/);
    await demo.stop();
    await waitForText(fixture.up(1), /separate from .* "local"[^]* up --local 1 /);
  });

  it("loses nothing to a failed start, a port that is in use or a corrupt file", async () => {
    const fixture = createMachine();
    const up = ["up", "--id", "1"];
    const port = String(await freePort());
    await fixture.up(1, "--size", "1", "--cluster", "lab", "--port", port).ready();
    await fixture.mustRun(["send", "kept"]);
    const path = join(fixture.dataDirOf(1), ".options.json");
    const saved = readFileSync(path, "utf8");
    await expectFailure(fixture, [...up, "--mtu", "1000"], 8, /already running/);
    await fixture.node(1).stop();
    const occupant = await boundSocket();
    onTestFinished(() => void occupant.close());
    const taken = String(occupant.address().port);
    await expectFailure(fixture, [...up, "--port", taken], 8, /EADDRINUSE/);
    await expectFailure(fixture, [...up, "--http", "x"], 2, /invalid value/);
    expect(readFileSync(path, "utf8")).toBe(saved);

    writeFileSync(path, saved.replace(port, taken));
    await expectFailure(fixture, up, 8, /remembered options [^]*EADDRINUSE[^]*--port off/);
    await fixture.up(1, "--port", "off").waitForLine(/node\.started.*:74\d\d /);
    await fixture.node(1).ready();
    await fixture.node(1).stop();

    writeFileSync(path, saved.slice(0, 20));
    const message = await expectFailure(fixture, up, 7, /OPTIONS_CORRUPT/);
    const [, move = "", start = ""] = /(mv .*)\n.* (up .*)/.exec(message) ?? [];
    await fixture.mustRun(["-c", move], { program: "sh" });
    await fixture.start(start.split(" ")).ready();
    expect(await fixture.mustRun(["log", "--raw"])).toBe("kept\n");

    await fixture.node(1).stop();
    expect((await fixture.run(["wipe", "1", "--yes"])).stderr).toMatch(
      / up --id 1 --cluster lab$/m,
    );
  });
});
