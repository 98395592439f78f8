/** What clients are told of a new leader, how far a request is passed on, and what the leader
 *  answers to a copy of an order to hand over, and to a change of members that names itself, or a
 *  node with the data that it always had. */

import { describe, expect, it } from "vitest";
import type { BootstrapRecord } from "../../../src/base/types.ts";
import { OutgoingRequests } from "../../../src/node/outgoing-requests.ts";
import type { Peers } from "../../../src/node/peers.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import { RequestRouter, type RequestRouterDependencies } from "../../../src/node/request-router.ts";
import type { OutgoingFrame } from "../../../src/protocol/frames.ts";
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
} from "../../../src/protocol/request-codec.ts";
import type { Request } from "../../../src/protocol/requests.ts";
import type { Response } from "../../../src/protocol/responses.ts";
import type { Endpoint } from "../../../src/transport/endpoint.ts";
import type { Connection } from "../../../src/transport/types.ts";
import { stub, type Stub } from "../../support/stub.ts";

const incarnationOf = (id: number): string => String(id).repeat(32);
const leader = { id: 3, term: 7, address: { host: "127.0.0.1", port: 7403 } };
const TRANSFER = { type: "transfer", term: 7, to: null } as const;

interface Asked {
  readonly member?: Exclude<Stub<Replica>, Replica>;
  readonly peers?: Exclude<Stub<Peers>, Peers>;
  readonly outgoing?: OutgoingRequests;
  readonly hops?: number;
  readonly hasNodeKey?: boolean;
  readonly founding?: Stub<BootstrapRecord>;
}

/** What node 2 answers at once, if it does. It leads, unless `asked` says otherwise. */
function answerTo(request: Request, asked: Asked): Response | string | null {
  const answers: OutgoingFrame[] = [];
  const deps = stub<RequestRouterDependencies>({
    endpoint: {
      send: (_: Connection, frame: OutgoingFrame) => void answers.push(frame),
      helloChanged: () => {},
    },
    peers: { isAdmin: () => true, leaderHint: () => null, ...asked.peers },
    replica: () => ({ core: { role: "leader" }, ...asked.member }),
    shutdown: { isShuttingDown: false },
    emit: () => {},
    clock: { monotonicMs: () => 0 },
    outgoing: asked.outgoing ?? {},
    directory: { identity: { bootstrapRecord: asked.founding ?? null } },
    self: { id: 2, incarnation: incarnationOf(2) },
    userHost: "ana@lab-a",
  });
  const from = {
    remote: { kind: "client", hasNodeKey: asked.hasNodeKey, address: leader.address },
  } as Connection;
  const frame = { requestId: 1, hops: asked.hops ?? 0, body: encodeRequest(request) };
  new RequestRouter(deps).handleRequest(from, { type: "request", ...frame }, 0);
  const [answer] = answers;
  return answer?.type === "response" ? decodeResponse(answer.body as Uint8Array) : null;
}

it("a new leader is told to every client, and to no node, as an answer that nobody asked for", () => {
  const told: { readonly to: Connection; readonly frame: OutgoingFrame }[] = [];
  const clients = [1, 2].map((connection) => ({ remote: { kind: "client" as const, connection } }));
  const connections = [{ remote: { kind: "node" as const } }, ...clients];
  const deps = stub<RequestRouterDependencies>({
    endpoint: {
      connections: () => connections,
      send: (to: Connection, frame: OutgoingFrame) => void told.push({ to, frame }),
    },
    replica: () => ({ core: { commitIndex: 9, configuration: { index: 1 } } }),
    peers: { leaderHint: () => leader },
    self: { bootId: "b".repeat(32) },
  });
  new RequestRouter(deps).notifyClientsOfLeader();
  expect(told.map(({ to }) => to)).toEqual(clients);
  for (const { frame } of told) {
    if (frame.type !== "response") throw new Error(frame.type);
    expect(frame.requestId).toBe(0);
    expect(decodeResponse(frame.body as Uint8Array)).toMatchObject({
      type: "leader",
      leader,
      commitIndex: 9,
    });
  }
});

it.each([
  [1, "passed on, once"],
  [0, "refused"],
])("a request for the leader that may go on %i hop is %s", (hops, what) => {
  const sent: unknown[] = [];
  const endpoint = {
    send(_: Connection, frame: OutgoingFrame) {
      if (frame.type === "request") sent.push([frame.hops, decodeRequest(frame.body)]);
    },
  };
  const peers = { leaderHint: () => leader, leaderConnection: () => ({}) as Connection };
  const answer = answerTo(TRANSFER, {
    hops,
    member: { core: { role: "follower" } },
    peers,
    outgoing: new OutgoingRequests(endpoint as unknown as Endpoint),
  });
  // The leader learns the address of the client, for its log.
  const caller = { type: "caller", requestId: 1, userHost: null, address: leader.address };
  expect(sent).toEqual(
    hops === 0
      ? []
      : [
          [0, caller],
          [0, TRANSFER],
        ],
  );
  if (what !== "refused") expect(answer).toBeNull();
  else expect(answer).toMatchObject({ code: "not leader", leader: { id: 3 } });
});

it("whoever may send may use locks", () => {
  const asked: string[] = [];
  const member = {
    handleLeaseRequest: ({ type }: { type: string }) => void asked.push(type),
    appends: { handleRequest: ({ type }: { type: string }) => void asked.push(type) },
  };
  const lock = { name: "vip", token: 4 };
  const append = {
    clientId: "c1".repeat(16),
    firstSequence: 1,
    count: 1,
    sessionStartIndex: 0,
    ifLast: null,
  };
  const payloads = new Uint8Array(7);
  const requests: readonly Request[] = [
    { type: "leases", operation: { type: "get", ...lock } },
    { type: "lockedAppend", ...append, payloads, lock },
  ];
  const peers = { isAdmin: () => false };
  for (const request of requests) expect(answerTo(request, { member, peers })).toBeNull();
  expect(asked).toEqual(["get", "lockedAppend"]);
});

it.each([
  [null, "done"],
  [2, "done"],
  [3, "rejected"],
])("a transfer to %s while node 2 takes over is %s: it may be a copy", (to, type) => {
  const underWay = {
    ok: false,
    reason: "a leadership transfer to node 2 is already in progress",
    to: 2,
  };
  const core = { role: "leader" as const, term: 7, transferLeadership: () => underWay };
  expect(answerTo({ ...TRANSFER, to }, { member: { core } })).toMatchObject({ type });
});

it.each([
  [
    "from a machine that may not operate names one that may",
    true,
    "a cluster without authentication accepts this operation only from a machine that runs one of its members; run the command on lab-a, or set up a cluster key",
  ],
  [
    "under a client's key names the one that it takes",
    false,
    "a client key only allows appending and reading; this operation requires the cluster key (the raft.key that the nodes use)",
  ],
])("an order %s", (_, hasNodeKey, text) => {
  const answer = answerTo(TRANSFER, { hasNodeKey, peers: { isAdmin: () => false } });
  expect(answer).toMatchObject({ code: "forbidden", text });
});

describe("members replace", () => {
  const members = (["voter", "voter", "voter", "joining", "learner"] as const).map((role, at) => {
    return { id: at + 1, incarnation: incarnationOf(at + 1), role };
  });

  /** Nodes 2 to 5 live, and node 1 is not there. The members are as of index 1; `founders`: those
   *  who have been there since the founding. */
  function change(
    type: "add" | "promote" | "replace",
    id: number,
    configurationIndex = 1,
    { founders = [1, 2, 3], hasJustResponded = true } = {},
  ): Response | string | null {
    const asked = type === "promote" ? { type, id } : { type, id, incarnation: "" };
    const liveIncarnation = (of: number): string | null => (of >= 3 ? incarnationOf(of) : null);
    return answerTo(
      { type: "members", configurationIndex, change: asked },
      {
        peers: {
          liveIncarnation,
          connectionTo: () => undefined,
          hasJustResponded: () => hasJustResponded,
        },
        founding: {
          initialMembers: founders.map((of) => ({ id: of, incarnation: incarnationOf(of) })),
        },
        member: {
          core: { role: "leader", configuration: { index: 1, members } },
          handleMembershipChange: (
            _: unknown,
            index: number,
            answer: (response: Response) => void,
          ) => answer({ type: "done", text: `compared with ${index}`, configuration: null }),
        },
      },
    );
  }

  it.each([2, 3])(
    "of node %i, which has its data, may be asked again: another may be met",
    (id) => {
      const text = `there is nothing to replace: node ${id} is already a member with its current data directory`;
      expect(change("replace", id)).toMatchObject({ code: "busy", text });
    },
  );

  it("of a node that was replaced is done, unless that has crashed and another may be met", () => {
    const founders = [1, 2];
    expect(change("replace", 3, 1, { founders })).toMatchObject({ type: "done" });
    const silent = { founders, hasJustResponded: false };
    expect(change("replace", 3, 1, silent)).toMatchObject({ code: "busy" });
  });

  it("that was meant for earlier members is compared with them: a copy of it may have been done", () => {
    expect(change("replace", 3, 0)).toMatchObject({ text: "compared with 0" });
  });

  it("of a node that is not there says to start it, and may be asked again", () => {
    const text =
      "node 1 is not connected to the leader; start the node first. If it is already running, it needs the same key and cluster name as the other nodes; its log output says more";
    expect(change("replace", 1)).toMatchObject({ code: "busy", text });
  });

  it("or another change that brings a vote is done already where that is on its way", () => {
    const done = { type: "done", text: "", configuration: { index: 1 } };
    for (const type of ["add", "promote", "replace"] as const)
      expect(change(type, 4, 0)).toMatchObject(done);
    for (const type of ["add", "promote"] as const) expect(change(type, 3, 0)).toMatchObject(done);
    for (const type of ["add", "promote"] as const)
      expect(change(type, 5)).toMatchObject({ text: "compared with 1" });
  });
});
