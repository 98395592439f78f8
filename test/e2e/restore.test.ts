/** How a restored cluster relates to the cluster that it was restored from. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, until, type ProcessFixture } from "../support/e2e/cluster-fixture.ts";
import { bootstrapLan, createLan, noLanReason } from "../support/e2e/lan-fixture.ts";

/** Starts a one-node cluster whose commands have a timeout that a busy machine can meet. */
async function startSingleNode(): Promise<ProcessFixture> {
  const fixture = await startCluster(1);
  fixture.env["RAFT_TIMEOUT"] = "20s";
  return fixture;
}

describe("a backup directory", () => {
  it("accepts backups only from the cluster that created it", async () => {
    const fixture = await startSingleNode();
    const [realBackup, trialBackup] = [
      join(fixture.directory, "real"),
      join(fixture.directory, "of-trial"),
    ];
    await fixture.mustRun(["send", "one"]);
    await fixture.mustRun(["backup", realBackup]);
    const trials = ["trial", "second-trial"];
    await Promise.all(
      trials.map(async (name, i) => {
        await fixture.mustRun(["restore", realBackup, "--id", `${i + 2}`, "--cluster", name]);
        await fixture.up(i + 2, "--cluster", name).ready();
        await fixture.mustRun(["send", `only in ${name}`, "--cluster", name]);
      }),
    );

    await expectFailure(
      fixture,
      ["backup", realBackup, "--cluster", "trial"],
      8,
      /restored or recovered/,
    );
    expect(readdirSync(realBackup).toSorted()).toEqual(["0000000001.log", "manifest.json"]);
    await fixture.mustRun(["send", "two"]);
    await fixture.mustRun(["backup", realBackup]);
    expect(await fixture.mustRun(["log", "--raw", "--offline", realBackup])).toBe("one\ntwo\n");

    // Both trial clusters have the same last index, so the index alone cannot tell them apart.
    await fixture.mustRun(["backup", trialBackup, "--cluster", "trial"]);
    await expectFailure(
      fixture,
      ["backup", trialBackup, "--cluster", "second-trial"],
      8,
      /another cluster/,
    );
    await expectFailure(
      fixture,
      ["backup", trialBackup],
      8,
      /has entries that the cluster does not have/,
    );
    expect(await fixture.mustRun(["backup", trialBackup, "--cluster", "trial"])).toMatch(
      /^There are no new entries/,
    );
  });
});

describe("a cluster restored from a backup", () => {
  it("still deduplicates retried appends by request ID, even if the original entries were trimmed", async () => {
    const fixture = await startSingleNode();
    const backup = join(fixture.directory, "backup");
    const client = await fixture.client({ timeoutMs: 20_000 });
    // Create so many sessions that the session table does not fit into one datagram.
    const ids = Array.from({ length: 3_000 }, (_, i) => `trimmed-${i}`);
    await Promise.all(ids.map((requestId) => client.send("old", { requestId, timeoutMs: 30_000 })));
    const { index } = await client.send("kept", { requestId: "kept" });
    await client.trim(index);
    await until("the log is trimmed", async () => (await client.retention()).firstIndex === index);
    await fixture.mustRun(["backup", backup]);
    await client.send("later", { requestId: "later" });
    await fixture.mustRun(["backup", backup]);
    await fixture.node(1).stop();
    await fixture.mustRun(["restore", backup, "--id", "2"]);
    await fixture.up(2).ready();

    for (const id of ["trimmed-0", "trimmed-2999"])
      await expectFailure(fixture, ["send", "old", "--request-id", id], 8, /already appended/);
    for (const id of ["kept", "later"]) await fixture.mustRun(["send", id, "--request-id", id]);
    // This request ID belongs to an unknown session that started before the backup's first entry.
    await expectFailure(
      fixture,
      ["send", "old", "--request-id", "0123456789abcdef-1-1"],
      8,
      /request ID is too old/,
    );
    expect(await fixture.mustRun(["log", "--raw"])).toBe("kept\nlater\n");
    expect(await fixture.mustRun(["retention"])).toMatch(
      /covers indexes \d+ to \d{15,16} .*\n.* gap: there are no entries at indexes \d+ to \d{12,13}000\./,
    );
  });

  it("grants no lock for one TTL, because a client of the old cluster may still hold it", async () => {
    const fixture = await startSingleNode();
    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", backup]);
    const printToken = ["lock", "vip", "--ttl=5s", "--", "printenv", "RAFT_LOCK_TOKEN"];
    const oldToken = Number(await fixture.mustRun(printToken));
    await fixture.node(1).kill();
    const lostMs = Date.now();
    await fixture.mustRun(["restore", backup, "--id", "2"]);
    await fixture.up(2).ready();

    expect(Number(await fixture.mustRun(printToken))).toBeGreaterThan(oldToken);
    expect(Date.now()).toBeGreaterThanOrEqual(lostMs + 5_000);
  });
});

describe.skipIf(noLanReason !== null)(
  "raft backup on a machine that reaches only a follower",
  () => {
    it("backs up a trimmed log, including the request IDs of the trimmed entries", async () => {
      const machines = createLan(3);
      const client = machines[2]!;
      const { leader, others } = await bootstrapLan(machines.slice(0, 2), "--insecure");
      await leader.mustRun(["send", "trimmed", "--request-id", "order-1"]);
      const { index } = JSON.parse(await leader.mustRun(["send", "kept", "--json"]));
      await leader.mustRun(["trim", "--before", `${index}`, "--yes"]);
      await others[0].runUntil(["log", "--stale", "--raw", "--node", `${others[0].id}`], /^kept/);
      client.blockAddress(leader.address);
      const backup = join(client.directory, "backup");
      await client.mustRun(["backup", backup, "--timeout", "10s"]);
      expect(await leader.mustRun(["status"])).toContain("Last complete backup");

      const trial = ["--cluster", "trial"];
      await client.mustRun(["restore", backup, "--id", "3", ...trial]);
      await client.up(3, ...trial).ready();
      expect(await client.mustRun(["log", "--raw", ...trial])).toBe("kept\n");
      const retry = ["send", "trimmed", "--request-id", "order-1", ...trial];
      await expectFailure(client, retry, 8, /already appended/);
    }, 120_000);
  },
);
