/** Tests how `raft up` starts, probes and reports its services. */

import { copyFileSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { ServiceReport } from "../../src/formats/status-report.ts";
import { childPids, noProcReason } from "../bench/process-use.ts";
import { createFixture, type ProcessFixture, until } from "../support/e2e/cluster-fixture.ts";
import { occupyPort } from "../support/e2e/http-fixture.ts";
import { executable as currentBuild } from "../support/e2e/process-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const TIMEOUT = { timeoutMs: 60_000 };

/** Waits until a node reports a service in the given state, and returns that report. */
async function untilReported(fixture: ProcessFixture, state: ServiceReport["state"]) {
  const client = await fixture.client();
  return until(`a service is ${state}`, async () => {
    const status = await client.status().catch(() => null);
    const services = status?.reports.flatMap((report) => report.services ?? []);
    return services?.find((service) => service.state === state);
  });
}

describe.skipIf(noProcReason())("the services of raft up", () => {
  it("are reported and then restarted if they are frozen, but not if their node was", async () => {
    const { fixture, server } = await startEtcdCluster(createFixture(), 2);
    const pidUnderFrozenNode = server(2).pid;
    await fixture.node(2).pause();
    await untilReported(fixture, "waiting");
    await server(1).pause();
    await untilReported(fixture, "down");
    await fixture.node(1).waitForLine(/kv\.restarting.*because it was suspended/);
    fixture.node(2).resume();
    await Promise.all([server(1).ready(), server(2).ready()]);
    expect(server(2).pid).toBe(pidUnderFrozenNode);
  });

  it("are reported by a node of a local cluster if they cannot start", async () => {
    const fixture = createFixture();
    fixture.start(["up", "--local", "1", "--http", String((await occupyPort()).port)]);
    const { problem } = await untilReported(fixture, "down");
    expect(problem).toMatch(/already in use[^]*another --http PORT/);
  });

  it("restart with the node's own build after the executable is replaced", async () => {
    const executable = join(temporaryDirectory("executable"), "raft");
    copyFileSync(currentBuild, executable);
    const { server } = await startEtcdCluster(createFixture({ executable }), 1);
    rmSync(executable);
    symlinkSync("/bin/false", executable);
    await server(1).kill();
    await server(1).ready();
  });
});

describe.skipIf(noProcReason())("the store service", () => {
  it("runs only while the store exists, and opens no port", async () => {
    const fixture = createFixture();
    const parent = fixture.start(["up", "--local", "2"]);
    await parent.ready();
    const services = (): number[] => childPids(parent.pid).flatMap((pid) => childPids(pid));
    const { kv } = await fixture.client();
    expect([childPids(parent.pid).length, services()]).toEqual([2, []]);
    await kv.put("old", "value", TIMEOUT);
    await until("each node runs the service", () => services().length === 2);
    expect(await untilReported(fixture, "serving")).toMatchObject({ kind: "store", address: null });
    expect(parent.lines.join("\n")).not.toMatch(/kv\.(restarting|listening|failed)/);
  });

  it("starts with the node's cluster key after the key file has been moved", async () => {
    const fixture = createFixture();
    const [path, moved] = [join(fixture.directory, "a.key"), join(fixture.directory, "b.key")];
    await fixture.mustRun(["key", "new", "--key-file", path]);
    await fixture.up(1, "--size", "1", "--key-file", path).ready();
    renameSync(path, moved);
    await fixture.runUntil(["kv", "put", "color", "blue", "--key-file", moved], 0);
  });

  it("starts after the node's working directory has been deleted", async () => {
    const fixture = createFixture();
    const cwd = temporaryDirectory("cwd");
    await fixture.start(["up", "--id", "1", "--size", "1"], { cwd }).ready();
    rmSync(cwd, { recursive: true });
    const { kv } = await fixture.client();
    await kv.put("color", "blue", TIMEOUT);
  });

  it("serves the node's clients although its etcd port is taken", async () => {
    const fixture = createFixture();
    await fixture.up(1, "--size", "1", "--etcd", String((await occupyPort()).port)).ready();
    const { kv } = await fixture.client();
    await kv.put("color", "blue", TIMEOUT);
    expect((await untilReported(fixture, "down")).problem).toContain("already in use");
  });
});
