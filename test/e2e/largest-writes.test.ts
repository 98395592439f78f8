/** Follows the largest entry and the largest request of the store through a real cluster. */
import { createHash, randomBytes } from "node:crypto";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { NodeId } from "../../src/index.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import { ETCDCTL } from "../support/etcd/real-etcd.ts";
import { checkInstalled } from "../support/programs.ts";

const skipReason = checkInstalled(ETCDCTL, "etcd-client");
if (skipReason !== null) console.warn(`skipped: the largest writes (${skipReason})`);

const textOf = (bytes: number): string => randomBytes(bytes).toString("base64").slice(0, bytes);
/** Keeps the message of a failed comparison short. */
const digestOf = (text: string): string => createHash("sha256").update(text).digest("hex");

const ENTRY = textOf(2_097_152);
/** With the key "a", the command of a Put request has exactly 1.5 MiB. */
const ETCD_VALUE = textOf(1_572_864 - 8);
const KV_VALUE = textOf(ETCD_VALUE.length);

describe.skipIf(skipReason !== null)("the largest entry and the largest put", () => {
  it("reach a lagging follower, and survive a restart and a restore", async () => {
    const fixture = createFixture({ env: { RAFT_TIMEOUT: "30s" } });
    const etcd = await startEtcdCluster(fixture);
    const etcdctl = (id: NodeId, args: string[], stdin = "") => {
      const options = ["--endpoints", etcd.server(id).url, "--command-timeout", "30s"];
      return fixture.run([...options, ...args], { program: ETCDCTL, stdin });
    };
    const expectData = async (node: NodeId, ...flags: string[]): Promise<void> => {
      const texts = [
        await fixture.mustRun(["log", "--raw", "--node", String(node), ...flags]),
        await fixture.mustRun(["kv", "get", "a", ...flags]),
        await fixture.mustRun(["kv", "get", "b", ...flags]),
      ];
      const expected = [ENTRY, ETCD_VALUE, KV_VALUE].map((text) => `${text}\n`);
      expect(texts.map(digestOf)).toEqual(expected.map(digestOf));
    };

    await fixture.node(3).stop();
    await fixture.mustRun(["send", "-"], { stdin: ENTRY });
    expect(await etcdctl(1, ["put", "a"], ETCD_VALUE)).toMatchObject({ stdout: "OK\n" });
    await fixture.mustRun(["kv", "put", "b", "-"], { stdin: KV_VALUE });

    await expectFailure(fixture, ["send", "-"], 2, /maximum entry size of 2097152 bytes/, {
      stdin: `${ENTRY}x`,
    });
    expect((await etcdctl(1, ["put", "a"], `${ETCD_VALUE}x`)).stderr).toContain(
      "etcdserver: request is too large",
    );
    await expectFailure(fixture, ["kv", "put", "b", "-"], 8, /too large.*1572865 bytes/s, {
      stdin: `${KV_VALUE}x`,
    });

    // After a restart, the other nodes must read the entries for node 3 from their disks.
    for (const id of [1, 2]) await fixture.node(id).stop();
    for (const id of fixture.ids) fixture.restart(id);
    await etcd.server(3).ready();
    await expectData(3);
    const { stdout } = await etcdctl(3, ["get", "a", "--print-value-only"]);
    expect(digestOf(stdout)).toBe(digestOf(`${ETCD_VALUE}\n`));

    const backup = join(fixture.directory, "backup");
    const restored = ["--cluster", "restored"];
    await fixture.mustRun(["backup", backup]);
    await fixture.mustRun(["restore", backup, "--id", "4", ...restored]);
    await fixture.up(4, ...restored).ready();
    await expectData(4, ...restored);
  });
});
