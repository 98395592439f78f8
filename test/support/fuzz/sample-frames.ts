/**
 * Provides a sample of every frame, request, response and beacon. The fuzzers mutate these samples.
 *
 * Their encodings are recorded in test/unit/network/transport/golden.txt, so the values must not
 * change. The fields of a sample have distinct values, so that swapping two fields changes the
 * encoding.
 */

import type { BootstrapRecord } from "../../../src/base/types.ts";
import type { Beacon, Query } from "../../../src/network/discovery/beacon.ts";
import type { WireFrame } from "../../../src/formats/frames.ts";
import type { NodeHello } from "../../../src/formats/hello.ts";
import { encodeRequest, encodeResponse } from "../../../src/formats/request-codec.ts";
import type { Request } from "../../../src/formats/requests.ts";
import type { Response } from "../../../src/formats/responses.ts";
import { type StoreState } from "../../../src/formats/store-log.ts";
import type { NodeReport } from "../../../src/formats/status-report.ts";
import type { RaftMessage } from "../../../src/raft/messages.ts";
import type { Configuration } from "../../../src/raft/types.ts";
import { helloOf, hex16, peerInfoOf } from "../transport/sample-hellos.ts";
import type { FuzzRandom } from "./bytes.ts";
import { TRACE_REPORT } from "./sample-trace.ts";

/** The content of every byte string field in the samples. */
export const bytes = Uint8Array.of(0xb1, 0xb2, 0xb3);
const termAndRound = { term: 2 ** 33, round: 200 };
/** The log index that the samples use. It needs more than 16 bits. */
export const index = 70_000;
/** A cluster configuration with one member in each role. */
export const configuration: Configuration = {
  index: 3,
  members: [
    { id: 1, incarnation: hex16(0x11), role: "voter" },
    { id: 998, incarnation: hex16(0x98), role: "joining" },
    { id: 999, incarnation: hex16(0x99), role: "learner" },
  ],
};
const address = { host: "10.0.0.7", port: 7_401 };
const leader = { id: 7, term: 8, address };

const messages: readonly RaftMessage[] = [
  { type: "preVote", ...termAndRound, lastLogIndex: 5, lastLogTerm: 4 },
  { type: "preVoteReply", ...termAndRound, result: "deferred", requestTerm: 6 },
  { type: "vote", ...termAndRound, lastLogIndex: 5, lastLogTerm: 4, isLeadershipTransfer: true },
  { type: "voteReply", ...termAndRound, result: "rejected" },
  {
    type: "appendReply",
    ...termAndRound,
    result: "conflict",
    prevLogIndex: 5,
    matchIndex: 4,
    hintIndex: 3,
    hintTerm: 2,
    durableIndex: 6,
  },
  { type: "heartbeat", ...termAndRound, leaderCommit: 5 },
  { type: "heartbeatReply", ...termAndRound, durableIndex: 6, commitIndex: 5 },
  { type: "timeoutNow", ...termAndRound },
  { type: "lostData", ...termAndRound, matchIndex: 5 },
];
/** The bootstrap record of a cluster that was recovered from a predecessor cluster. */
export const bootstrapRecord: BootstrapRecord = {
  cluster: "g4",
  initialMembers: [
    { id: 1, incarnation: hex16(0x11) },
    { id: 2, incarnation: hex16(0x22) },
  ],
  predecessor: {
    clusterId: hex16(0xaa),
    index: 12,
    term: 3,
    checksum: 0xfedc_ba98,
    gapEnd: 1e9,
    clockMs: null,
    firstIndex: 1,
    earlierGaps: [{ from: 6, to: 9 }],
  },
};
const hello: NodeHello = {
  id: 2,
  incarnation: hex16(0x22),
  bootId: hex16(0xbb),
  bootCount: 4,
  clusterId: hex16(0xcc),
  bootstrapRecord,
  createdAtMs: 1_700_000_000_000,
  lastIndex: index,
  hasJoined: true,
  initialVoters: [1, 2, 3],
  timings: { heartbeatMs: 75, electionMinMs: 300, electionMaxMs: 600 },
  connectedMembers: [{ id: 3, incarnation: hex16(0x33) }],
  version: "1.2.3",
  addresses: [address, { host: "192.168.1.255", port: 65_535 }],
  receiveWindowBytes: 425_984,
  userHost: "zoë@lab-07",
  uptimeMs: 12_345,
  dataDir: "/home/zoë/d2",
  successors: [{ clusterId: hex16(0xdd), resumed: true }],
  mtuBytes: null,
};

/** At least one sample of every frame type and of every Raft message type. */
export const frames: readonly WireFrame[] = [
  ...messages.map((message) => ({ type: "raft", message }) as const),
  {
    type: "raft",
    message: {
      type: "append",
      ...termAndRound,
      prevLogIndex: 5,
      prevLogTerm: 4,
      leaderCommit: 3,
      records: [],
    },
    prevChecksum: 0xfedc_ba98,
    bytes,
  },
  {
    type: "raft",
    message: {
      type: "installSnapshot",
      ...termAndRound,
      lastIncludedIndex: 5,
      lastIncludedTerm: 4,
      configuration,
    },
    bytes,
  },
  { type: "logChecksum", index, term: 4, checksum: 0xfedc_ba98 },
  { type: "request", attemptId: index, hops: 2, caller: null, body: bytes },
  {
    type: "request",
    attemptId: 7,
    hops: 0,
    caller: { userHost: "ana@lab-07", address: { host: "10.0.0.7", port: 50_000 } },
    body: bytes,
  },
  { type: "response", attemptId: index, body: bytes },
  { type: "membershipNotice", clusterId: hex16(0xcc), term: 4, configuration },
  { type: "repairRequest", from: 5, to: index },
  { type: "repairResponse", firstIndex: index, bytes },
  { type: "shutdown", reason: "stopped by zoë" },
  {
    type: "resourceReport",
    wallMs: 1_700_000_000_000,
    fullAtBytes: index,
    store: "ready",
    leasesServedAtMs: 1_699_999_999_000,
  },
  { type: "trimNotice", firstEntry: index },
  {
    type: "addressHints",
    hints: [{ bootId: hex16(0xbb), address: { host: "10.0.0.7", port: 7_402 } }],
  },
  { type: "peerInfo", sequence: 5, peerInfo: peerInfoOf(hello) },
  {
    type: "peerInfo",
    sequence: 6,
    peerInfo: peerInfoOf({
      ...hello,
      clusterId: null,
      bootstrapRecord: null,
      createdAtMs: null,
    }),
  },
  { type: "peerInfo", sequence: 7, peerInfo: peerInfoOf(null) },
  { type: "peerInfoAck", sequence: 5 },
  { type: "chunk", stream: 9, totalBytes: index, chunkBytes: 1_100, index: 7, bytes },
  { type: "chunkAck", stream: 9, base: 7, windowBytes: 60_000, bits: bytes },
];

const change = { configurationIndex: 3 } as const;
const append = {
  type: "append",
  clientId: hex16(0xc1),
  firstSequence: index,
  count: 300,
  sessionStartIndex: 5,
  ifLast: 4,
  payloads: bytes,
} as const;
/** The state of a store in which every field is set. */
export const storeState = {
  firstCommandIndex: 9,
  firstRevision: 2,
  clear: { index: 12, timeMs: 1_699_000_000_000, revision: 2 ** 44 },
  snapshot: {
    lastIncludedIndex: 500,
    attemptId: 2 ** 52 + 1,
    bytes: 50e6,
    revision: 2 ** 44 + 3,
    recordIndex: 700,
    timeMs: 1_700_000_000_000,
  },
} satisfies StoreState;

/** A sample of every request that concerns the store's records. */
const storeLogRequests: readonly Request[] = [
  { type: "storeState" },
  { type: "clearStore", knownIndex: index, knownRevision: 300 },
  ...(["command", "chunk", "snapshot"] as const).map((kind) => ({
    type: "serviceAppend" as const,
    clientId: hex16(0xc1),
    firstSequence: 5,
    count: 1,
    sessionStartIndex: index,
    ifLast: null,
    payloads: bytes,
    kind,
  })),
];

/** At least one sample of every request type. The first sample is an append. */
export const requests: readonly Request[] = [
  append,
  { type: "read", from: index, maxBytes: 65_536, consistency: "stale", waitMs: 100 },
  { type: "readIndex" },
  { type: "status", targetId: null },
  { type: "status", targetId: 2 },
  { type: "leader" },
  { type: "stop", bootId: hex16(0xbb), kill: true, by: "zoë@lab-07", asLeader: false },
  { type: "transfer", term: 4, to: null },
  { type: "transfer", term: 4, to: 2 },
  { type: "members", ...change, change: { type: "addLearner", id: 4, incarnation: hex16(0x44) } },
  { type: "members", ...change, change: { type: "promote", id: 4 } },
  { type: "members", ...change, change: { type: "demote", id: 4 } },
  { type: "members", ...change, change: { type: "remove", id: 4 } },
  { type: "members", ...change, change: { type: "replace", id: 4, incarnation: "" } },
  { type: "members", ...change, change: { type: "add", id: 4, incarnation: "" } },
  { type: "retention", replacesIndex: 3, policy: { bytes: 30_000_000_000, ageMs: null } },
  { type: "retention", replacesIndex: null, policy: { bytes: null, ageMs: 5 } },
  { type: "trim", firstEntry: index },
  { type: "sessions" },
  { type: "reportBackup", lastIndex: 70_000 },
  { type: "readEntries", indexes: [5, index] },
  { type: "resume", successors: [hex16(0xdd)] },
  ...storeLogRequests,
  {
    type: "store",
    waitMs: 1_000,
    body: Uint8Array.of(0x91, 0x92, 5, 9),
    consistency: "linearizable",
  },
  {
    type: "storeAppend",
    clientId: hex16(0xc1),
    firstSequence: 5,
    count: 1,
    sessionStartIndex: 3,
    ifLast: null,
    payloads: bytes,
  },
  { type: "trace", bootId: null, fromSequence: 0 },
  { type: "trace", bootId: hex16(0xbb), fromSequence: index },
  { type: "revocations", known: { term: 4, index }, consistency: "stale" },
  { type: "changeRevocations", change: { type: "undo", index } },
];

/** A certificate that is to be revoked. */
export const certificate = {
  serial: "4A1B",
  issuer: "0123456789ABCDEF",
  name: "app",
  expiresMs: 2e12,
};
/** A list in which {@link certificate} is revoked. */
export const revocations = {
  version: { term: 3, index: 630 },
  rows: [{ ...certificate, index: 630, timeMs: 1_699_999_500_000 }],
};

/**
 * At least one sample of every response type except `status` and `trace`. The first sample
 * acknowledges an append.
 */
export const responses: readonly Response[] = [
  {
    type: "appended",
    index,
    count: 300,
    term: 4,
    timeMs: 1_700_000_000_000,
    duplicate: true,
    persistedOn: [1, 999],
    commitIndex: 5,
  },
  {
    type: "records",
    bytes,
    firstIndex: 5,
    lastIndex: index,
    prevChecksum: 0xfedc_ba98,
    commitIndex: 6,
    staleMs: 7,
    cleanedBefore: 8,
  },
  { type: "readIndex", index, term: 4 },
  { type: "leader", leader, commitIndex: 5, bootId: hex16(0xbb), configurationIndex: 3 },
  { type: "done", text: "added", configuration },
  { type: "retained", firstEntry: index },
  { type: "sessions", rows: bytes },
  { type: "entries", payloads: [bytes, null] },
  { type: "rejected", code: "stopping", text: "going", leader: null, number: 5 },
  {
    type: "rejected",
    code: "not leader",
    text: "",
    leader: { ...leader, address: null },
    number: null,
  },
  { type: "storeState", store: storeState, index },
  { type: "store", body: bytes },
  ...[null, bytes].map((results) => ({
    type: "applied" as const,
    index,
    count: 300,
    term: 4,
    timeMs: 1_700_000_000_000,
    duplicate: true,
    persistedOn: [1, 999],
    commitIndex: 5,
    results,
  })),
  { type: "revocations", logEnd: { term: 4, index }, isFromLeader: true, list: revocations },
];

/** The beacon of a follower in a cluster that has a key. */
export const beacon: Beacon = {
  cluster: "g4",
  auth: "key",
  keyTag: 0xfedc_ba98,
  clusterId: hex16(0xcc),
  wireVersion: 3,
  id: 2,
  bootId: hex16(0xbb),
  userHost: "zoë@lab-07",
  port: 7_402,
  state: { type: "member", term: 4, leader: 7 },
  isShuttingDown: false,
};
/** At least one sample beacon for every node state. */
export const beacons: readonly Beacon[] = [
  beacon,
  { ...beacon, state: { type: "member", term: 4, leader: null }, clusterId: null },
  { ...beacon, state: { type: "leader", term: 4 }, isShuttingDown: true },
  { ...beacon, state: { type: "waiting", for: [1, 3] } },
  { ...beacon, state: { type: "nonMember" }, auth: "none" },
];
/** A client's discovery query, which contains no beacon. */
export const query: Query = {
  senderId: hex16(0xdd),
  interface: "10.0.0.7",
  method: "broadcast",
  beacon: null,
};

/** A cluster configuration in which nodes 1, 2 and 3 are voters. */
export const CONFIGURATION: Configuration = {
  index: 3,
  members: [1, 2, 3].map((id) => ({ id, incarnation: hex16(id), role: "voter" as const })),
};

/** The status report of the leader of a three-node cluster. */
export const REPORT: NodeReport = {
  cluster: "test",
  auth: "none",
  clusterId: hex16(0xcc),
  createdAtMs: 1_700_000_000_000,
  predecessor: null,
  predecessorVoters: 0,
  health: undefined,
  keys: undefined,
  id: 1,
  incarnation: hex16(1),
  bootId: hex16(1),
  version: "1.0.0",
  state: "member",
  role: "leader",
  term: 7,
  votedFor: 1,
  leader: 1,
  leaderSinceMs: 12,
  firstIndex: 1,
  lastIndex: 42,
  lastTerm: 7,
  commitIndex: 42,
  retention: { index: 9, policy: { bytes: 30_000_000_000, ageMs: null } },
  configuration: CONFIGURATION,
  initialVoters: [1, 2, 3],
  syncMs: 0.4,
  longestPauseMs: 12,
  electionTimeout: undefined,
  address: { host: "10.0.0.1", port: 7_401 },
  userHost: "ana@lab-07",
  uptimeMs: 12_000,
  executable: "./raft",
  votingDisabledReason: null,
  lostData: false,
  defaultLimitBytes: undefined,
  firstRetainedIndex: 1,
  lastTrimmedClientIndex: 0,
  networkDisk: false,
  acceptsEntries: true,
  disk: {
    freeBytes: 200e9,
    diskBytes: 250e9,
    logBytes: 4_711,
    fullInMs: null,
    scrubbedMs: 5,
    store: undefined,
  },
  dataDir: "/home/ana/.local/state/raft/test/1",
  dataPath: "/home/ana/data/1",
  awaitedSuccessor: undefined,
  absentMemberId: undefined,
  exclusion: undefined,
  storeState: undefined,
  lastClientIndex: undefined,
  commitLatency: undefined,
  clock: undefined,
  lastBackup: undefined,
  services: undefined,
  isInLocalCluster: undefined,
  isInsecure: undefined,
  warnings: [{ type: "key mismatch", text: "10.0.0.9 is heard" }],
  peers: [
    {
      id: 2,
      incarnation: hex16(2),
      userHost: "bia@lab-08",
      address: { host: "10.0.0.2", port: 7_402 },
      rttMs: 0.2,
      lastContactMs: 12,
      lastContactWallMs: 1_700_000_000_000,
      stopped: true,
      matchIndex: 42,
      term: 7,
      member: true,
      successor: undefined,
    },
  ],
};

/** Every sample response, including a status report and a trace report. */
export const allResponses: readonly Response[] = [
  ...responses,
  { type: "status", report: REPORT },
  { type: "trace", report: TRACE_REPORT },
];

/**
 * One frame for each sample request and response. Unlike those in `frames`, these frames have valid
 * bodies.
 */
export const rpcFrames: readonly WireFrame[] = [
  ...requests.map((request) => {
    return {
      type: "request",
      attemptId: 5,
      hops: 1,
      caller: null,
      body: encodeRequest(request),
    } as const;
  }),
  ...allResponses.map((response) => {
    return { type: "response", attemptId: 5, body: encodeResponse(response) } as const;
  }),
];

/**
 * Returns the hello of a node with the given ID and a random incarnation, boot ID and boot count.
 */
export function randomHello(random: FuzzRandom, id: number): ReturnType<typeof helloOf> {
  const identity = {
    id,
    incarnation: Buffer.from(random.bytes(16)).toString("hex"),
    bootId: Buffer.from(random.bytes(16)).toString("hex"),
  };
  return helloOf(identity, { clusterId: hex16(0xcc), bootCount: 1 + random.below(4) });
}
