/** Tests watches and leases with etcd's Go client, whose flow control and backoff matter here. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import { buildGoProgram, noGoClientReason } from "../support/etcd/go-build.ts";

const SOURCE = fileURLToPath(new URL("../support/etcd/go-client.go", import.meta.url));
const BUILD_TIMEOUT_MS = 400_000;
const TIMEOUT_MS = 60_000;
/** The duration of the outage. It exceeds the TTL of the Go program's leases. */
const OUTAGE_MS = 9_000;

const skipReason = noGoClientReason();
if (skipReason !== null) console.warn(`skipped: etcd's Go client (${skipReason})`);

describe.skipIf(skipReason !== null)("etcd's Go client", () => {
  let directory: string;
  let program: string;

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "raft-go-"));
    program = join(directory, "go-client");
    await buildGoProgram(SOURCE, program);
  }, BUILD_TIMEOUT_MS);
  afterAll(() => rmSync(directory, { recursive: true }));

  it("receives a burst of 3 MB and a later event, on live and on resumed watches", async () => {
    const { fixture, server } = await startEtcdCluster(createFixture(), 1);
    const client = fixture.start([server(1).address, "burst"], { program });
    await client.waitForLine(/all watches are complete/, TIMEOUT_MS);
    expect((await client.exited).code).toBe(0);
  });

  it("completes twenty parallel reads of 30 MB, beside puts and renewals", async () => {
    const { fixture, server } = await startEtcdCluster(createFixture(), 1);
    const client = fixture.start([server(1).address, "reads"], { program });
    await client.waitForLine(/all reads took/, TIMEOUT_MS);
    // The client logs each failed attempt, and repeats the read.
    expect(client.lines).toHaveLength(1);
  });

  it("keeps its leases while two of three nodes restart, unlike a dead client", async () => {
    const { fixture, server, servers } = await startEtcdCluster(createFixture());
    const holders = servers.map(({ address }) => fixture.start([address, "leases"], { program }));
    const allRenew = () =>
      Promise.all(
        holders.map((each) => each.waitForLine(/^renewed/, TIMEOUT_MS, each.lines.length)),
      );
    await allRenew();
    const { ID } = await server(1).post<{ ID: string }>("lease/grant", { TTL: 3 });

    await Promise.all([2, 3].map((id) => fixture.node(id).kill()));
    await sleep(OUTAGE_MS);
    for (const id of [2, 3]) fixture.restart(id);

    await allRenew();
    const hasExpired = async () =>
      (await server(1).post<{ TTL?: string }>("lease/timetolive", { ID })).TTL === "-1";
    await until("the abandoned lease has expired", hasExpired, TIMEOUT_MS, 250);
    await allRenew();
    expect((await server(1).post<{ leases: object[] }>("lease/leases")).leases).toHaveLength(30);
  });
});
