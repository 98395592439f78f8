/**
 * Tests network changes while a cluster is in use. The cluster should have a leader again within
 * about two seconds, and clients must notice nothing but that delay.
 */
import { describe, expect, it } from "vitest";
import { noteIfSlow } from "../support/speed.ts";
import { sleep, until } from "../support/e2e/cluster-fixture.ts";
import { bootstrapLan, createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";

/**
 * The longest expected wait for an acknowledgment: two seconds, plus a margin for a busy machine.
 */
const TARGET_MAX_WAIT_MS = 5_000;
/** How long the test continues to send entries after the network change. */
const SEND_AFTER_CHANGE_MS = 2_500;

interface Hosts {
  readonly leader: LanHost;
  readonly others: readonly LanHost[];
  /** The host on which the test runs `raft send` and `raft log --follow`. */
  readonly client: LanHost;
}

interface NetworkChange {
  readonly description: string;
  /** True if the client runs on a follower's host. By default, it runs on a host without a node. */
  readonly isClientOnNodeHost?: boolean;
  /** Configures the network before any node starts. */
  readonly prepare?: (machines: readonly LanHost[]) => void;
  readonly change: (hosts: Hosts) => void | Promise<void>;
}

const CHANGES: readonly NetworkChange[] = [
  {
    description: "every host in turn gets a new IP address",
    change: async ({ leader, others, client }) => {
      for (const [i, machine] of [leader, ...others, client].entries()) {
        machine.changeAddress(`10.77.0.${101 + i}`);
        await sleep(1_000);
      }
    },
  },
  {
    description: "the leader moves to another interface",
    change: ({ leader }) => {
      leader.setLinkUp(false);
      leader.addInterface("10.77.0.101");
    },
  },
  {
    description: "the leader's active link of two fails",
    prepare: (machines) => {
      for (const [i, machine] of machines.entries()) machine.addInterface(`10.77.0.${101 + i}`);
    },
    change: ({ leader }) => leader.setLinkUp(false),
  },
  {
    // The firewalls block clients on other hosts, so the client must share a host with a node.
    description: "all nodes' hosts enable a firewall",
    isClientOnNodeHost: true,
    change: ({ leader, others }) => {
      for (const machine of [leader, ...others]) machine.dropUnsolicited();
    },
  },
  {
    description: "NAT keeps changing the client's port",
    prepare: (machines) => machines.at(-1)?.setPortTranslation(1),
    change: async ({ client }) => {
      for (let key = 2; key <= 4; key++) {
        client.setPortTranslation(key);
        await sleep(1_000);
      }
    },
  },
];

describe.skipIf(noLanReason !== null)("raft send and raft log --follow", () => {
  it.each(CHANGES)(
    "deliver every entry in order and without errors across a network change: $description",
    async ({ description, isClientOnNodeHost, prepare, change }) => {
      const machines = createLan(4);
      prepare?.(machines);
      // Use a long election timeout, so that a busy machine does not cause an election by itself.
      const { leader, others } = await bootstrapLan(
        machines.slice(0, 3),
        "--election-timeout",
        "600ms",
        ...(isClientOnNodeHost === true ? [] : ["--insecure"]),
      );
      const client = isClientOnNodeHost === true ? others[0] : (machines[3] as LanHost);
      const follower = client.start(["log", "--follow", "--raw"]);
      const sender = client.start(["send", "-"]);
      const waitsMs: number[] = [];
      const state = { isDone: false };
      const sending = (async () => {
        while (!state.isDone) {
          const startedMs = performance.now();
          sender.write(`entry ${waitsMs.length}\n`);
          const isAcknowledged = () => sender.stdoutLines.length > waitsMs.length;
          await until("an acknowledgment", isAcknowledged, 20_000, 1);
          waitsMs.push(performance.now() - startedMs);
        }
      })();
      // Avoid an unhandled rejection. A failure is reported below, where `sending` is awaited.
      sending.catch(() => undefined);
      await until("the first entries are acknowledged", () => waitsMs.length > 1);
      await change({ leader, others, client });
      await sleep(SEND_AFTER_CHANGE_MS);
      state.isDone = true;
      await sending;
      await until(
        "raft log has printed all entries",
        () => follower.stdoutLines.length >= waitsMs.length,
      );
      expect([...sender.stderrLines, ...follower.stderrLines]).toEqual([]);
      expect(follower.stdoutLines).toEqual(waitsMs.map((_, i) => `entry ${i}`));
      noteIfSlow(
        `the longest wait when ${description} (ms)`,
        Math.max(...waitsMs),
        TARGET_MAX_WAIT_MS,
      );
      sender.end();
      expect(await sender.exited).toMatchObject({ code: 0 });
      await client.waitUntilHealthy();
    },
  );
});
