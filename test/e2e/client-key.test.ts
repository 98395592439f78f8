/** Tests on the executable that a client key can change the store's data, and nothing else. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { parseKeyFile } from "../../src/index.ts";
import { encodeCommand } from "../../src/formats/kv/commands.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import { appendRequest, connectProposer, send } from "../support/etcd/raw-appends.ts";
import { identityOn } from "../support/etcd/server-identity.ts";

describe("a client key", () => {
  it("can write keys, but cannot stop the store, replace its snapshot or add a member", async () => {
    const fixture = createFixture();
    fixture.env["RAFT_KEY_FILE"] = join(fixture.directory, "cluster.key");
    await fixture.mustRun(["key", "new"]);
    const path = (await fixture.mustRun(["key", "client"])).trim();
    const asClient = ["--key-file", path];
    const { server } = await startEtcdCluster(fixture);
    await fixture.mustRun(["kv", "put", "color", "blue", ...asClient]);

    const parsed = parseKeyFile(readFileSync(path, "utf8"));
    if (!parsed.ok) throw new Error(parsed.reason);
    const { key } = parsed;
    const client = await fixture.client({ key, timeoutMs: 60_000 });
    const replica = connectProposer(client);
    const chunk = Uint8Array.of(1);
    const member = { ...identityOn("intruder"), id: 7n, clientUrls: ["http://127.0.0.1:1"] };
    for (const [attempt, code] of [
      [() => replica.propose(Uint8Array.of(1)), "REJECTED"],
      [() => replica.propose(encodeCommand({ type: "register", member })), "PERMISSION_DENIED"],
      [() => send(client, appendRequest("chunk", chunk), 60_000), "PERMISSION_DENIED"],
    ] as const)
      await expect(attempt()).rejects.toMatchObject({ code });
    await expectFailure(fixture, ["kv", "defrag", ...asClient], 8, /requires the cluster key/);

    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", backup, ...asClient]);

    await server(1).kill();
    await server(1).ready();
    const list = await server(1).post("cluster/member/list");
    expect(JSON.stringify(list)).not.toContain("intruder");
    expect(await fixture.mustRun(["kv", "get", "color", ...asClient])).toBe("blue\n");
    await fixture.waitUntilHealthy();

    for (const id of fixture.ids) await fixture.node(id).stop();
    const target = ["--id", "1", "--data-dir", join(fixture.directory, "restored")];
    const restored = await fixture.mustRun(["restore", backup, ...target, ...asClient]);
    expect(restored).toContain(`${path} is a client key`);
  });
});
