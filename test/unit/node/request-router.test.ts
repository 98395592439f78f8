/**
 * Tests how a node checks, forwards and responds to client requests, and announces a new leader.
 */

import { describe, expect, it, vi } from "vitest";
import type { BootstrapRecord } from "../../../src/base/types.ts";
import { OutgoingRequests } from "../../../src/node/outgoing-requests.ts";
import type { Peers } from "../../../src/node/peers.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import { RequestRouter, type RequestRouterDependencies } from "../../../src/node/request-router.ts";
import type { Frame } from "../../../src/formats/frames.ts";
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
} from "../../../src/formats/request-codec.ts";
import type { Request } from "../../../src/formats/requests.ts";
import type { Response } from "../../../src/formats/responses.ts";
import type { Endpoint } from "../../../src/network/transport/endpoint.ts";
import type { Connection } from "../../../src/network/transport/types.ts";
import { TRACE_REPORT } from "../../support/fuzz/sample-trace.ts";
import { stub, type Stub } from "../../support/stub.ts";

const incarnationOf = (id: number): string => String(id).repeat(32);
const leader = { id: 3, term: 7, address: { host: "127.0.0.1", port: 7403 } };
const BOOT_ID = "b".repeat(32);
const TRANSFER = { type: "transfer", term: 7, to: null } as const;

interface RouterOptions {
  readonly replica?: Exclude<Stub<Replica>, Replica>;
  readonly peers?: Exclude<Stub<Peers>, Peers>;
  readonly outgoing?: OutgoingRequests;
  readonly hops?: number;
  readonly bootstrapRecord?: Stub<BootstrapRecord>;
}

/**
 * Sends a client request to node 2, which is the leader unless `options` overrides its role.
 *
 * @returns The immediate response, a decoding error, or null if the node has not responded yet.
 */
function responseTo(request: Request, options: RouterOptions): Response | string | null {
  const frames: Frame[] = [];
  const deps = stub<RequestRouterDependencies>({
    endpoint: {
      send: (_: Connection, frame: Frame) => void frames.push(frame),
      helloChanged: () => {},
    },
    peers: {
      leaderHint: () => null,
      localAddress: () => ({ host: "10.0.0.2", port: 7402 }),
      ...options.peers,
    },
    gatekeeper: { check: () => null, isAdmin: () => false },
    replica: () => ({ core: { role: "leader" }, ...options.replica }),
    shutdown: { isShuttingDown: false },
    bootstrapper: { exclusion: null },
    emit: () => {},
    clock: { monotonicMs: () => 0 },
    outgoing: options.outgoing ?? {},
    directory: { identity: { bootstrapRecord: options.bootstrapRecord ?? null } },
    self: { id: 2, incarnation: incarnationOf(2), bootId: BOOT_ID },
  });
  const from = {
    remote: { kind: "client", hasNodeKey: true, address: leader.address },
  } as Connection;
  const frame = {
    attemptId: 1,
    hops: options.hops ?? 0,
    caller: null,
    body: encodeRequest(request),
  };
  new RequestRouter(deps).handleRequest(from, { type: "request", ...frame }, 0);
  const [response] = frames;
  return response?.type === "response" ? decodeResponse(response.body) : null;
}

describe("RequestRouter", () => {
  it("forwards the request for a read index, for a client that the leader does not serve", () => {
    const forward = vi.fn<OutgoingRequests["forward"]>();
    const peers = { leaderHint: () => leader, leaderConnection: () => stub<Connection>({}) };
    const options = { peers, outgoing: stub<OutgoingRequests>({ forward }), hops: 1 };
    responseTo({ type: "readIndex" }, { ...options, replica: { core: { role: "follower" } } });
    expect(forward).toHaveBeenCalledOnce();
  });

  it.each([
    [BOOT_ID, 7],
    [incarnationOf(9), 0],
    [null, 0],
  ])("serves a trace without administrative permission (boot ID %s: from %i)", (bootId, first) => {
    const report = (firstSequence: number) => ({
      ...TRACE_REPORT,
      node: 2,
      events: [],
      firstSequence,
    });
    const options = {
      replica: { recorder: { report, admitReport: () => true } },
    };
    expect(responseTo({ type: "trace", bootId, fromSequence: 7 }, options)).toMatchObject({
      type: "trace",
      report: { firstSequence: first },
    });
  });

  it("announces a new leader to every connected client, but not to other nodes", () => {
    const sent: { readonly to: Connection; readonly frame: Frame }[] = [];
    const clients = [1, 2].map((connection) => ({
      remote: { kind: "client" as const, connection },
    }));
    const connections = [{ remote: { kind: "node" as const } }, ...clients];
    const deps = stub<RequestRouterDependencies>({
      endpoint: {
        connections: () => connections,
        send: (to: Connection, frame: Frame) => void sent.push({ to, frame }),
      },
      replica: () => ({ core: { commitIndex: 9, configuration: { index: 1 } } }),
      peers: { leaderHint: () => leader },
      self: { bootId: "b".repeat(32) },
    });
    new RequestRouter(deps).notifyClientsOfLeader();
    expect(sent.map(({ to }) => to)).toEqual(clients);
    for (const { frame } of sent) {
      if (frame.type !== "response") throw new Error(frame.type);
      expect(frame.attemptId).toBe(0);
      expect(decodeResponse(frame.body)).toMatchObject({
        type: "leader",
        leader,
        commitIndex: 9,
      });
    }
  });

  it.each([
    [1, "forwarded"],
    [0, "rejected"],
  ])(
    "forwards a request to the leader only if the request's hop limit allows it (hops left: %i, %s)",
    (hops, outcome) => {
      const sent: unknown[] = [];
      const endpoint = {
        send(_: Connection, frame: Frame) {
          if (frame.type === "request")
            sent.push([frame.hops, frame.caller, decodeRequest(frame.body)]);
        },
      };
      const peers = { leaderHint: () => leader, leaderConnection: () => ({}) as Connection };
      const response = responseTo(TRANSFER, {
        hops,
        replica: { core: { role: "follower" } },
        peers,
        outgoing: new OutgoingRequests(endpoint as unknown as Endpoint),
      });
      // The follower also sends the client's address, so that the leader can log it.
      const caller = { userHost: null, address: leader.address };
      expect(sent).toMatchObject(hops === 0 ? [] : [[0, caller, TRANSFER]]);
      if (outcome !== "rejected") expect(response).toBeNull();
      else expect(response).toMatchObject({ code: "not leader", leader: { id: 3 } });
    },
  );

  it.each([
    [null, "done"],
    [2, "done"],
    [3, "rejected"],
  ])(
    "rejects a request to transfer leadership if a transfer to a different node is in progress (target: %s, response: %s)",
    (to, type) => {
      const inProgress = {
        ok: false,
        reason: "a leadership transfer to node 2 is already in progress",
        to: 2,
      };
      const core = { role: "leader" as const, term: 7, transferLeadership: () => inProgress };
      expect(
        responseTo({ ...TRANSFER, to }, { replica: { core, wouldHandBack: () => false } }),
      ).toMatchObject({ type });
    },
  );
});

describe("RequestRouter with a membership change", () => {
  const members = (["voter", "voter", "voter", "joining", "learner"] as const).map((role, i) => {
    return { id: i + 1, incarnation: incarnationOf(i + 1), role };
  });

  /**
   * Sends a membership change to the leader and returns the response. Nodes 2 to 5 are running, and
   * node 1 is not. The current configuration has index 1.
   */
  function requestChange(
    type: "add" | "promote" | "replace",
    id: number,
    configurationIndex = 1,
    { initialIds = [1, 2, 3], hasJustResponded = true } = {},
  ): Response | string | null {
    const requested = type === "promote" ? { type, id } : { type, id, incarnation: "" };
    const liveIncarnation = (nodeId: number): string | null =>
      nodeId >= 3 ? incarnationOf(nodeId) : null;
    return responseTo(
      { type: "members", configurationIndex, change: requested },
      {
        peers: {
          liveIncarnation,
          connectionTo: () => undefined,
          hasJustResponded: () => hasJustResponded,
        },
        bootstrapRecord: {
          initialMembers: initialIds.map((nodeId) => ({
            id: nodeId,
            incarnation: incarnationOf(nodeId),
          })),
        },
        replica: {
          core: { role: "leader", configuration: { index: 1, members } },
          handleMembershipChange: (
            _: unknown,
            index: number,
            respond: (response: Response) => void,
          ) => respond({ type: "done", text: `compared with ${index}`, configuration: null }),
        },
      },
    );
  }

  it.each([2, 3])("refuses to replace a member that still has its data (node %i)", (id) => {
    const text = `there is nothing to replace: node ${id} is already a member with its current data directory`;
    expect(requestChange("replace", id)).toMatchObject({ code: "busy", text });
  });

  it("reports success if a client retries a member replacement that has already succeeded", () => {
    const initialIds = [1, 2];
    expect(requestChange("replace", 3, 1, { initialIds })).toMatchObject({ type: "done" });
    const unresponsive = { initialIds, hasJustResponded: false };
    expect(requestChange("replace", 3, 1, unresponsive)).toMatchObject({ code: "busy" });
  });

  it("checks a member replacement for conflicts if the client saw an outdated configuration", () => {
    expect(requestChange("replace", 3, 0)).toMatchObject({ text: "compared with 0" });
  });

  it("tells the user to start the replacement node if that node is not connected to the leader", () => {
    const text =
      "node 1 is not connected to the leader; start the node first. If it is already running, it needs the same cluster key, cluster name and IP family as the other nodes; its log output says more";
    expect(requestChange("replace", 1)).toMatchObject({ code: "busy", text });
  });

  it("treats adding or promoting an existing voter as a success that changes nothing", () => {
    const done = { type: "done", text: "", configuration: { index: 1 } };
    for (const type of ["add", "promote", "replace"] as const)
      expect(requestChange(type, 4, 0)).toMatchObject(done);
    for (const type of ["add", "promote"] as const)
      expect(requestChange(type, 3, 0)).toMatchObject(done);
    for (const type of ["add", "promote"] as const)
      expect(requestChange(type, 5)).toMatchObject({ text: "compared with 1" });
  });
});
