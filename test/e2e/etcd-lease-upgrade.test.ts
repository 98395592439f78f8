/** Tests that the checkpoints of leases need no format upgrade. */
import { describe, expect, it } from "vitest";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";
import { buildRelease, noPreviousReleaseReason } from "../support/e2e/previous-release.ts";
import { startEtcdCluster, startEtcdServer } from "../support/etcd/etcd-fixture.ts";

describe.skipIf(noPreviousReleaseReason !== null)("a server of release 1.1.0", () => {
  it("ignores checkpoints, and loads a snapshot with the ages of leases", async () => {
    const fixture = createFixture({ executable: buildRelease("1.1.0") });
    const old = (await startEtcdCluster(fixture, 1)).server(1);
    const lastIndex = async () =>
      Number((await old.post<{ raftIndex: string }>("maintenance/status")).raftIndex);
    const { ID } = await old.post<{ ID: string }>("lease/grant", { TTL: 600 });
    const current = await startEtcdServer(
      createFixture({ cluster: fixture.cluster, sameNetworkAs: fixture }),
    );
    await current.ready();
    const before = await lastIndex();
    await until("two checkpoints are applied", async () => (await lastIndex()) >= before + 2);

    await current.post("maintenance/defragment");
    await old.kill();
    await old.ready();
    expect(await old.post("lease/leases")).toMatchObject({ leases: [{ ID }] });
  });
});
