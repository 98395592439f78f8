/** How a node ends: it hands over first, one of two under one id gives way, and what breaks in it
 *  ends nothing else. */

import { describe, expect, it } from "vitest";
import { InvariantError } from "../../../src/base/assert.ts";
import type { BootstrapRecord } from "../../../src/base/types.ts";
import { unauthenticatedKey, RaftClient, startNode } from "../../../src/index.ts";
import { createBootstrapRecord } from "../../../src/node/bootstrap/bootstrap-record.ts";
import { RaftNode } from "../../../src/node/node.ts";
import {
  Shutdown,
  ID_CONFLICT_EXIT_DELAY_MS,
  type ShutdownDependencies,
} from "../../../src/node/shutdown.ts";
import type { Core } from "../../../src/raft/core.ts";
import { VirtualTime } from "../../support/client/fake-clock.ts";
import { helloOf } from "../../support/node/bootstrap-fixture.ts";
import { freePort } from "../../support/sockets.ts";
import { temporaryFolder } from "../../support/temporary-directory.ts";
import { stub } from "../../support/stub.ts";

it("a stopping leader hands over to another one when the node that was to take over has died", async () => {
  const time = new VirtualTime();
  const core = {
    role: "leader" as string,
    leader: 1,
    /** The order that is under way ends after 400 ms; the next one is fulfilled. */
    transferLeadership(_: null, nowMs: number) {
      if (nowMs < 400) return { ok: false, reason: "handed to node 3 already", to: 3 };
      Object.assign(core, { role: "follower", leader: 2 });
      return { ok: true, reason: "", to: 2 };
    },
  };
  let wakes = 0;
  const { clock } = time;
  const scheduler = { schedule: () => (wakes += 1) };
  const peers = { isAnyMemberConnected: () => true };
  const ending = new Shutdown(stub<ShutdownDependencies>({ clock, scheduler, peers }));
  const heir = ending.transferLeadership(core as unknown as Core);
  expect(await time.settled(heir)).toBe(2);
  expect(wakes).toBe(2);
});

describe("a fresh process that hears its id from another one", () => {
  const R = createBootstrapRecord("raft", [{ id: 2, incarnation: "2a" }]);
  const older = { incarnation: "2b", uptimeMs: 60_000 };
  const asOld = { incarnation: "1z", uptimeMs: 10_000 };

  it.each([
    ["ends at once when that runs on a copy of its directory", { uptimeMs: 0 }, null, 0],
    [
      "ends when that has run longer, once others have met both",
      older,
      null,
      ID_CONFLICT_EXIT_DELAY_MS,
    ],
    ["stays when others founded with it meanwhile", older, R, Infinity],
    ["stays when its incarnation is the larger one of equals", asOld, null, Infinity],
  ])("%s", async (_, other, signed, endsMs) => {
    const time = new VirtualTime();
    let founding: BootstrapRecord | null = null;
    const own = { id: 2, incarnation: "2a", uptimeMs: 10_000 };
    const deps = stub<ShutdownDependencies>({
      options: { dataDir: "d2" },
      clock: { monotonicMs: () => time.nowMs, wallMs: () => 0, after: time.after.bind(time) },
      description: { hello: () => helloOf({ ...own, bootstrapRecord: founding }) },
      directory: { identity: { bootstrapRecord: null }, abandon: () => {} },
      peers: { findFreeId: () => 4 },
      discovery: () => null,
      log: () => undefined,
      endpoint: { connections: () => [], flush: () => {} },
      socket: { close: () => Promise.resolve() },
      scheduler: { stop: () => {} },
      emit: () => {},
    });
    const ending = new Shutdown(deps);
    const theirs = helloOf({ ...own, bootId: "2.2", ...other });
    ending.handleDuplicateId(theirs, { host: "10.0.0.9", port: 7_402 }, false);
    founding = signed;
    await time.run(2 * ID_CONFLICT_EXIT_DELAY_MS, () => ending.isClosed);
    expect(ending.isClosed ? time.nowMs : Infinity).toBe(endsMs);
    if (ending.isClosed) expect(await ending.ended).toMatchObject({ type: "id in use" });
  });
});

function broken(): never {
  throw new InvariantError("two and two are five");
}

type Break = (node: RaftNode, client: RaftClient) => unknown;

/** What is broken, and what then runs into it from outside the node. */
const breaks: readonly (readonly [string, Break])[] = [
  [
    "a write ends",
    ({ replica: member }, client) => {
      Object.assign(member!.core, { reportLogWriteDone: broken });
      return client.send("x");
    },
  ],
  [
    "a datagram comes in",
    ({ replica: member }, client) => {
      Object.assign(member!.appends, { handleRequest: broken });
      return client.send("x");
    },
  ],
  ["a timer is over", ({ replica: member }) => Object.assign(member!, { tick: broken })],
  [
    "somebody stops it",
    ({ replica: member }, client) => {
      Object.assign(member!.core, { transferLeadership: broken });
      return client.stopNode(1);
    },
  ],
  [
    "its log is closed",
    (node) => {
      Object.assign(node.replica!.log, { close: broken });
      return node.stop();
    },
  ],
];

describe("a broken invariant ends the node, with its reason, and not the program around it", () => {
  it.each(breaks)("when %s", async (_, breakIt) => {
    const dataDir = temporaryFolder("broken");
    const here = {
      key: unauthenticatedKey("broken"),
      loopbackOnly: true,
      multicastPort: await freePort(),
    };
    const options = { ...here, id: 1, initialVoters: [1], port: 0, dataDir };
    const node = await startNode(options);
    if (!(node instanceof RaftNode)) throw new Error("a node is a loop");
    const { host, port } = node.address;
    const client = await RaftClient.connect({ ...here, peers: [`${host}:${port}`] });
    await client.send("hello");
    const done = Promise.resolve(breakIt(node, client)).catch(() => null);
    const end = await node.ended;
    expect(end.type).toBe("bug");
    expect(end).toHaveProperty("text", expect.stringMatching(/^two and two are five\n/));
    await client.close();
    await done;
    // Nothing of it is held any more.
    const next = await startNode(options);
    await next.stop();
  });
});
