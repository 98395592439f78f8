/** Networks that change while everything runs. The cluster has a leader again within a second or
 *  two, and whoever sends and reads meanwhile waits that long and notices nothing else. */
import { describe, expect, it } from "vitest";
import { noteIfSlow } from "../support/speed.ts";
import { sleep, until } from "../support/e2e/cluster-fixture.ts";
import { bootstrapLan, lan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";

/** Two seconds, and what a busy machine adds to it. */
const WAIT_AIM_MS = 5_000;
/** So long is sent after the change. */
const AFTER_MS = 2_500;

interface Stage {
  readonly leader: LanHost;
  readonly others: readonly LanHost[];
  /** Where entries are sent and followed. */
  readonly client: LanHost;
}

interface Change {
  readonly what: string;
  /** The client is on the machine of a follower; otherwise on one of its own. */
  readonly isWithNode?: boolean;
  /** Before anything runs. */
  readonly prepare?: (machines: readonly LanHost[]) => void;
  readonly change: (stage: Stage) => void | Promise<void>;
}

const CHANGES: readonly Change[] = [
  {
    what: "one machine after another gets another address, the client's too",
    change: async ({ leader, others, client }) => {
      for (const [at, machine] of [leader, ...others, client].entries()) {
        machine.changeAddress(`10.77.0.${101 + at}`);
        await sleep(1_000);
      }
    },
  },
  {
    what: "the leader's cable is moved to another port",
    change: ({ leader }) => {
      leader.setLinkUp(false);
      leader.addInterface("10.77.0.101");
    },
  },
  {
    what: "of the leader's two cables the one in use dies",
    prepare: (machines) => {
      for (const [at, machine] of machines.entries()) machine.addInterface(`10.77.0.${101 + at}`);
    },
    change: ({ leader }) => leader.setLinkUp(false),
  },
  {
    // Nobody reaches a node elsewhere that never asked: clients talk to the one beside them.
    what: "firewalls that drop what is unasked come up on all machines",
    isWithNode: true,
    change: ({ leader, others }) => {
      for (const machine of [leader, ...others]) machine.dropUnsolicited();
    },
  },
  {
    what: "a router in front of the client translates to another port each second",
    prepare: (machines) => machines.at(-1)?.setPortTranslation(1),
    change: async ({ client }) => {
      for (let key = 2; key <= 4; key++) {
        client.setPortTranslation(key);
        await sleep(1_000);
      }
    },
  },
];

describe.skipIf(noLanReason !== null)("while entries are sent and followed", () => {
  it.each(CHANGES)("$what", async ({ what, isWithNode, prepare, change }) => {
    const machines = lan(4);
    prepare?.(machines);
    // What is asked is whether the change makes an election, not whether a busy machine does.
    const { leader, others } = await bootstrapLan(
      machines.slice(0, 3),
      "--election-timeout",
      "600ms",
    );
    const client = isWithNode === true ? others[0] : (machines[3] as LanHost);
    const follower = client.start(["log", "--follow", "--raw"]);
    const sender = client.start(["send", "-"]);
    const waitsMs: number[] = [];
    const state = { over: false };
    const sending = (async () => {
      while (!state.over) {
        const startedMs = performance.now();
        sender.write(`entry ${waitsMs.length}\n`);
        const isThere = () => sender.stdoutLines.length > waitsMs.length;
        await until("an acknowledgement", isThere, 20_000, 1);
        waitsMs.push(performance.now() - startedMs);
      }
    })();
    // It fails where that is awaited.
    sending.catch(() => undefined);
    await until("entries flow", () => waitsMs.length > 1);
    await change({ leader, others, client });
    await sleep(AFTER_MS);
    state.over = true;
    await sending;
    await until("all are followed", () => follower.stdoutLines.length >= waitsMs.length);
    expect([...sender.stderrLines, ...follower.stderrLines]).toEqual([]);
    expect(follower.stdoutLines).toEqual(waitsMs.map((_, at) => `entry ${at}`));
    noteIfSlow(`the longest wait when ${what} (ms)`, Math.max(...waitsMs), WAIT_AIM_MS);
    sender.end();
    expect(await sender.exited).toMatchObject({ code: 0 });
    await client.waitUntilHealthy();
  });
});
