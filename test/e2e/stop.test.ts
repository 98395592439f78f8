/** Tests that `raft stop` and `raft recover` stop the process that they mean, and no other. */

import { execFileSync } from "node:child_process";
import { cpSync, linkSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { stopNode } from "../../src/cli/cluster/stop-node.ts";
import { readLocalNode } from "../../src/cli/host/node-data.ts";
import { RaftError } from "../../src/client/errors.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import {
  createFixture,
  type ProcessFixture,
  type RunningProcess,
  startCluster,
  until,
} from "../support/e2e/cluster-fixture.ts";
import { createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";

const HOLD_LOCK = fileURLToPath(new URL("../support/e2e/hold-lock.ts", import.meta.url));
/** The part of a node's log that shows a stop request, as opposed to a signal. */
const REQUEST_EVENT = "[node.stop_requested]";
/** The environment of a node that commands discover only through its data directory. */
const HIDDEN = { RAFT_LOOPBACK: "1", RAFT_MULTICAST_PORT: "19999" };

/** Gives all `fixtures` the same new cluster key. */
async function shareKey(...fixtures: [ProcessFixture, ...ProcessFixture[]]): Promise<void> {
  const path = join(fixtures[0].directory, "cluster.key");
  for (const { env } of fixtures) env["RAFT_KEY_FILE"] = path;
  await fixtures[0].mustRun(["key", "new"]);
}

/** Waits until a process has exited with code 0, and returns its output. */
async function outputAtExit(running: RunningProcess): Promise<string> {
  await until("the process has exited", () => !running.isRunning);
  const { code } = await running.exited;
  const output = running.lines.join("\n");
  expect(code, output).toBe(0);
  return output;
}

describe.skipIf(noLanReason !== null)("raft stop all, if another machine has the same ID", () => {
  // A timeout of 10 minutes exceeds that of the test, so only a refusal can lead to the signal.
  it.each([
    { when: "the other node refuses it", hasKey: true, responds: true },
    { when: "the keyless other node forbids it", hasKey: false, responds: true },
    { when: "no node responds to it", hasKey: true, responds: false },
  ])("follows the request with a signal if $when", async ({ hasKey, responds }) => {
    const [here, there] = createLan(2) as [LanHost, LanHost];
    if (hasKey) await shareKey(here, there);
    await there.up(2, "--voters", "2").ready();
    const local = here.start(["up", "--id", "2"], { env: HIDDEN });
    await local.waitForLine(/node\.started/);
    const first = here.start([HOLD_LOCK, here.dataDirOf(1)], { program: process.execPath });
    await first.waitForLine(/^locked$/);

    // Only the local node 2 contributes to the status. While the command then waits for node 1, the
    // firewall changes, so that only the other node 2 can respond to the stop request.
    here.dropIncomingFrom([there.address]);
    const peers = `127.0.0.1:7402,${there.address}:7402`;
    const stop = here.start([
      "stop",
      "all",
      "--peers",
      peers,
      "--timeout",
      responds ? "600s" : "5s",
    ]);
    await first.waitForLine(/^signaled$/);
    here.dropIncomingFrom(responds ? ["127.0.0.1"] : ["127.0.0.1", there.address]);
    first.end();

    await outputAtExit(stop);
    expect(await outputAtExit(local)).not.toContain(REQUEST_EVENT);
    await there.mustRun(["send", "still running"]);
  });
});

describe("a local node whose clone runs on another machine", () => {
  it.each(["stop 1", "recover --yes"])("is the only one that `raft %s` stops", async (command) => {
    const here = await startCluster(2);
    await here.mustRun(["send", "entry"]);
    for (const node of here.nodes) await node.stop();
    rmSync(here.dataDirOf(2), { recursive: true });
    const there = createFixture({ cluster: here.cluster, sameNetworkAs: here });
    cpSync(here.dataDirOf(1), there.dataDirOf(1), { recursive: true });
    // With a hard link, the identity keeps its file ID, as it does in a cloned virtual machine.
    const identityOf = (machine: ProcessFixture) => join(machine.dataDirOf(1), "identity");
    rmSync(identityOf(there));
    linkSync(identityOf(here), identityOf(there));
    const clone = there.up(1);
    await clone.waitForLine(/node\.started/);
    // The local node has another key, so only the clone can respond to the command.
    await here.mustRun(["key", "new", "--key-file", "other.key"]);
    const local = here.start(["up", "--id", "1", "--key-file", "other.key"], { env: HIDDEN });
    await local.waitForLine(/node\.started/);

    await here.mustRun(command.split(" "));
    expect(clone.lines.join("\n")).not.toContain(REQUEST_EVENT);
    await outputAtExit(local);
    expect(clone.isRunning).toBe(true);
  });
});

describe("raft stop, if two local nodes have the same ID", () => {
  /** Starts a node 1 in the default directory that does not respond, and another one that does. */
  async function startTwoNodes() {
    const fixture = createFixture();
    await fixture.mustRun(["key", "new", "--key-file", "other.key"]);
    const hidden = fixture.start(["up", "--id", "1", "--key-file", "other.key"], { env: HIDDEN });
    await hidden.waitForLine(/node\.started/);
    const responding = fixture.up(1, "--size", "1", "--data-dir", "second");
    await responding.ready();
    return { fixture, hidden, responding };
  }

  it("stops neither unless it is given `all`, and lists both with directory and PID", async () => {
    const { fixture, hidden, responding } = await startTwoNodes();
    for (const command of ["stop 1", "stop", "stop 1 --kill"]) {
      const message = await expectFailure(fixture, command.split(" "), 8, "None of them was");
      const kill = command.endsWith("--kill") ? "kill -9" : "kill";
      const text = message.replaceAll(/\s+/g, " ");
      expect(text).toContain(`/${fixture.cluster}/1 (PID ${hidden.pid}): ${kill} ${hidden.pid}`);
      expect(text).toContain(`/second (PID ${responding.pid}): ${kill} ${responding.pid}`);
    }
    await fixture.mustRun(["send", "still running"]);
    expect(hidden.isRunning).toBe(true);
  });

  it("waits only for the process of the leader if it is given `leader`", async () => {
    const { fixture, hidden, responding } = await startTwoNodes();
    await fixture.mustRun(["stop", "leader"]);
    expect(hidden.isRunning).toBe(true);
    await outputAtExit(responding);
  });

  it("stops both nodes if it is given `all`", async () => {
    const { fixture, hidden, responding } = await startTwoNodes();
    await fixture.mustRun(["stop", "all"]);
    await Promise.all([hidden, responding].map(outputAtExit));
  });
});

describe("raft stop, for a local node that responds", () => {
  it("sends no signal if a client key forbids the request", async () => {
    const fixture = createFixture();
    await shareKey(fixture);
    const path = (await fixture.mustRun(["key", "client"])).trim();
    await fixture.bootstrap(1);
    await expectFailure(fixture, ["stop", "1", "--key-file", path], 8, "requires the cluster key");
    await fixture.mustRun(["send", "still running"]);
  });

  it.each([
    ["has recorded its boot ID", []],
    ["could not record its boot ID, as on a full disk", ["lock.holder"]],
    ["has no readable identity either", ["lock.holder", "identity"]],
  ])("sends a request if the node %s", async (_, files) => {
    const fixture = await startCluster(1);
    for (const file of files) writeFileSync(join(fixture.dataDirOf(1), file), "");
    await fixture.mustRun(["stop", "1"]);
    expect(await outputAtExit(fixture.node(1))).toContain(REQUEST_EVENT);
  });
});

describe("stopNode", () => {
  /** Starts node 1. The function `stop` stops it through a client that has only `stopProcess`. */
  async function setUp() {
    const fixture = await startCluster(1);
    const node = readLocalNode(fixture.dataDirOf(1), { cluster: fixture.cluster, id: 1 });
    const status = await (await fixture.client()).status({ timeoutMs: 20_000 });
    const controller = new AbortController();
    const stop = (stopProcess: () => Promise<boolean>, shown = status) => {
      const commandClient = { client: { stopProcess }, timeoutMs: 20_000 };
      const context = { signal: controller.signal };
      const options = { commandClient, status: shown, localNodes: [node], context };
      return stopNode(1, false, options as never);
    };
    const restart = async (): Promise<void> => {
      await fixture.node(1).stop();
      await fixture.restart(1).ready();
    };
    return { fixture, controller, status, stop, restart };
  }

  it("stops a node that has restarted since it was found, as during a prompt", async () => {
    const { fixture, stop, restart } = await setUp();
    await restart();
    await stop(() => Promise.resolve(false));
    await outputAtExit(fixture.node(1));
  });

  it("sends no request to another machine's node that has the same ID and path", async () => {
    const { fixture, stop, status } = await setUp();
    // Without these files, only the host and the path identify the node's report.
    for (const file of ["lock.holder", "identity"])
      writeFileSync(join(fixture.dataDirOf(1), file), "");
    const reports = status.reports.map((report) => ({ ...report, userHost: "ada@elsewhere" }));
    const stopProcess = () => Promise.reject(new Error("the other machine got the request"));
    await expect(stop(stopProcess, { ...status, reports })).rejects.toThrow("cannot be identified");
  });

  it("sends no request if the node has exited since it was found", async () => {
    const { fixture, stop } = await setUp();
    await fixture.node(1).stop();
    expect(await stop(() => Promise.reject(new Error("a clone got the request")))).toBe(1);
  });

  it("does not signal the new process if the node restarts before the response arrives", async () => {
    const { fixture, stop, restart } = await setUp();
    await stop(() => restart().then(() => false));
    await fixture.mustRun(["send", "still running"]);
  });

  it("sends no signal after the user has interrupted the request", async () => {
    const { fixture, controller, stop } = await setUp();
    const error = new RaftError("CLOSED", "this client is closed");
    controller.abort();
    await expect(stop(() => Promise.reject(error))).rejects.toBe(error);
    await fixture.mustRun(["send", "still running"]);
  });
});

describe.skipIf(process.platform !== "linux")("raft stop beside a copy of the node's data", () => {
  it.each([
    ["-al", "in the working directory", (): string => "copy"],
    ["-al", "under the name of another ID", (original: string) => join(original, "../7")],
    ["-a", "under the name 01", (original: string) => join(original, "../01")],
  ])("counts the node once after cp %s %s", async (flag, _, pathOf) => {
    const fixture = await startCluster(1);
    const original = fixture.dataDirOf(1);
    execFileSync("cp", [flag, original, pathOf(original)], {
      cwd: join(fixture.directory, "work"),
    });
    await fixture.mustRun(["stop", "1"]);
    // The copy now describes an earlier process.
    await fixture.restart(1).ready();
    expect(JSON.parse(await fixture.mustRun(["stop", "--json"]))).toMatchObject({ ids: [1] });
  });
});
