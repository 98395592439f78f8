/** Tests `--mtu` on a LAN that silently drops large packets, as some tunnels do. */
import { describe, expect, it } from "vitest";
import { OFFLOAD_VARIABLE } from "../../src/base/os/host.ts";
import { until } from "../support/e2e/cluster-fixture.ts";
import { createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";
import { ETCDCTL } from "../support/etcd/real-etcd.ts";
import { checkInstalled } from "../support/programs.ts";

const skipReason =
  noLanReason ?? checkInstalled(ETCDCTL, "etcd-client") ?? checkInstalled("ethtool", "ethtool");
if (skipReason !== null) console.warn(`skipped: the test of --mtu (${skipReason})`);

const MTU_BYTES = 1_000;
const IP_AND_UDP_HEADER_BYTES = 28;
const LARGE_VALUE = "x".repeat(30_000);

describe.skipIf(skipReason !== null)("--mtu", () => {
  it.each(["on", "off"])(
    "also limits the child servers and remote clients, with offload %s",
    async (offload) => {
      const machines = createLan(3);
      const [follower, leader, client] = machines as [LanHost, LanHost, LanHost];
      for (const machine of machines) {
        machine.env[OFFLOAD_VARIABLE] = offload;
        // Let the interface split each batch, so that the packet filter sees the real datagrams.
        machine.setOffload(false);
        machine.dropPacketsAbove(MTU_BYTES + IP_AND_UDP_HEADER_BYTES);
      }
      const flags = [
        "--size",
        "2",
        "--election-timeout",
        "1s",
        "--mtu",
        String(MTU_BYTES),
        "--insecure",
      ];
      follower.up(1, ...flags, "--etcd", "2379", "--http", "8080");
      leader.up(2, ...flags);
      await Promise.all([follower.ready(), leader.ready()]);
      await leader.mustRun(["transfer-leader", "2"]);

      await client.mustRun(["send", LARGE_VALUE, "--timeout", "20s"]);
      const post = ["-fsS", "--retry", "10", "--retry-connrefused", "-d", LARGE_VALUE];
      await follower.mustRun([...post, "http://127.0.0.1:8080/log"], { program: "curl" });
      expect(await client.mustRun(["log", "--raw"])).toBe(`${LARGE_VALUE}\n`.repeat(2));

      const etcdctl = (...args: string[]) =>
        follower.run(["--command-timeout", "20s", ...args], { program: ETCDCTL });
      await until("the store is ready", async () => (await etcdctl("get", "k")).code === 0);
      expect(await etcdctl("put", "k", LARGE_VALUE)).toMatchObject({ code: 0 });
      expect((await etcdctl("get", "k")).stdout).toBe(`k\n${LARGE_VALUE}\n`);
    },
  );
});
