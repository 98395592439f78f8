/**
 * Tests how a node shuts down: with a leadership transfer, after an ID conflict, and after a failed
 * assertion.
 */

import { describe, expect, it } from "vitest";
import { InvariantError } from "../../../src/base/assert.ts";
import type { BootstrapRecord } from "../../../src/base/types.ts";
import { unauthenticatedKey, RaftClient } from "../../../src/index.ts";
import { startSystemNode } from "../../../src/node/system.ts";
import { createBootstrapRecord } from "../../../src/node/bootstrap/bootstrap-record.ts";
import { RaftNode } from "../../../src/node/node.ts";
import {
  Shutdown,
  ID_CONFLICT_EXIT_DELAY_MS,
  type ShutdownDependencies,
} from "../../../src/node/shutdown.ts";
import type { Core } from "../../../src/raft/core.ts";
import { FakeTime } from "../../support/client/fake-time.ts";
import { helloOf } from "../../support/node/bootstrap-fixture.ts";
import { nodeOptionsWith } from "../../support/node/node-options.ts";
import { freePort } from "../../support/sockets.ts";
import { stub } from "../../support/stub.ts";
import { temporaryDirectory } from "../../support/temporary-directory.ts";

describe("Shutdown.transferLeadership", () => {
  it("transfers leadership to another node if the target of an earlier transfer has failed", async () => {
    const time = new FakeTime();
    const core = {
      role: "leader" as string,
      leader: 1,
      /**
       * Fails for the first 400 ms because a transfer to node 3 is in progress, and then succeeds.
       */
      transferLeadership(_: null, nowMs: number) {
        if (nowMs < 400) return { ok: false, reason: "a transfer to node 3 is in progress", to: 3 };
        Object.assign(core, { role: "follower", leader: 2 });
        return { ok: true, reason: "", to: 2 };
      },
    };
    let scheduledIterations = 0;
    const { clock } = time;
    const scheduler = { schedule: () => (scheduledIterations += 1) };
    const peers = { isAnyMemberConnected: () => true };
    const shutdown = new Shutdown(stub<ShutdownDependencies>({ clock, scheduler, peers }));
    const transferee = shutdown.transferLeadership(core as unknown as Core);
    expect(await time.settled(transferee)).toBe(2);
    expect(scheduledIterations).toBe(2);
  });
});

describe("Shutdown of a new node with a duplicate node ID", () => {
  const RECORD = createBootstrapRecord("raft", [{ id: 2, incarnation: "2a" }]);
  const older = { incarnation: "2b", uptimeMs: 60_000 };
  const sameUptime = { incarnation: "1z", uptimeMs: 10_000 };

  it.each([
    [
      "exits immediately if the other process runs on a copy of the node's data directory",
      { uptimeMs: 0 },
      null,
      0,
    ],
    [
      "exits after a delay if the other process has run longer",
      older,
      null,
      ID_CONFLICT_EXIT_DELAY_MS,
    ],
    [
      "cancels its exit if it becomes an initial member of a new cluster in the meantime",
      older,
      RECORD,
      Infinity,
    ],
    [
      "keeps running if both processes started at the same time and this node wins the tie-break",
      sameUptime,
      null,
      Infinity,
    ],
  ])("%s", async (_, other, acceptedRecord, exitMs) => {
    const time = new FakeTime();
    let bootstrapRecord: BootstrapRecord | null = null;
    const local = { id: 2, incarnation: "2a", uptimeMs: 10_000 };
    const deps = stub<ShutdownDependencies>({
      options: { dataDir: "d2", key: unauthenticatedKey("test") },
      clock: { monotonicMs: () => time.nowMs, wallMs: () => 0, after: time.after.bind(time) },
      description: { hello: () => helloOf({ ...local, bootstrapRecord }) },
      directory: { identity: { bootstrapRecord: null }, abandon: () => {} },
      peers: {},
      discovery: () => null,
      log: () => undefined,
      endpoint: { connections: () => [], flush: () => {} },
      socket: { close: () => Promise.resolve() },
      scheduler: { stop: () => {} },
      emit: () => {},
    });
    const shutdown = new Shutdown(deps);
    const remote = helloOf({ ...local, bootId: "2.2", ...other });
    shutdown.handleDuplicateId(remote, { host: "10.0.0.9", port: 7_402 }, false);
    bootstrapRecord = acceptedRecord;
    await time.run(2 * ID_CONFLICT_EXIT_DELAY_MS, () => shutdown.isClosed);
    expect(shutdown.isClosed ? time.nowMs : Infinity).toBe(exitMs);
    if (shutdown.isClosed) expect(await shutdown.ended).toMatchObject({ type: "id in use" });
  });
});

function violateInvariant(): never {
  throw new InvariantError("two and two are five");
}

/** Makes one method of a running node throw, and then causes the node to call that method. */
type InjectFault = (node: RaftNode, client: RaftClient) => unknown;

/** The entry points of a node, each with a function that causes an invariant violation in it. */
const FAULTS: readonly (readonly [string, InjectFault])[] = [
  [
    "a disk write completes",
    ({ replica }, client) => {
      Object.assign(replica!.core, { reportLogWriteDone: violateInvariant });
      return client.send("x");
    },
  ],
  [
    "a datagram arrives",
    ({ replica }, client) => {
      Object.assign(replica!.appends, { handleRequest: violateInvariant });
      return client.send("x");
    },
  ],
  ["a timer fires", ({ replica }) => Object.assign(replica!, { tick: violateInvariant })],
  [
    "a client requests a shutdown",
    ({ replica }, client) => {
      Object.assign(replica!.core, { transferLeadership: violateInvariant });
      return client.stopNode(1);
    },
  ],
  [
    "the log is closed",
    (node) => {
      Object.assign(node.replica!.log, { close: violateInvariant });
      return node.stop();
    },
  ],
];

describe("RaftNode", () => {
  it.each(FAULTS)(
    "stops and reports a failed invariant without crashing the host program (failure when %s)",
    async (_, injectFault) => {
      const dataDir = temporaryDirectory("broken");
      const network = {
        key: unauthenticatedKey("broken"),
        loopbackOnly: true,
        multicastPort: await freePort(),
      };
      const options = nodeOptionsWith({ ...network, id: 1, initialVoters: [1], port: 0, dataDir });
      const node = await startSystemNode(options);
      if (!(node instanceof RaftNode)) throw new Error("startSystemNode must return a RaftNode");
      const { host, port } = node.address;
      const client = await RaftClient.connect({ ...network, peers: [`${host}:${port}`] });
      await client.send("hello");
      const done = Promise.resolve(injectFault(node, client)).catch(() => null);
      const end = await node.ended;
      expect(end.type).toBe("bug");
      expect(end).toHaveProperty("text", expect.stringMatching(/^two and two are five\n/));
      await client.close();
      await done;
      // A new node can use the same data directory, because the failed node has released its lock.
      const next = await startSystemNode(options);
      await next.stop();
    },
  );
});
