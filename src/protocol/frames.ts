/** Split from a larger file. */

import {
  bytes,
  choice,
  uint,
  bool,
  id16,
  integer,
  text,
  u32,
  type ValueOf,
  variants,
} from "../base/schema.ts";
import { configuration } from "./schemas.ts";
import { type Packed } from "../base/msgpack.ts";
import type { RaftMessage } from "../raft/messages.ts";
import { peerInfoSchema } from "./hello.ts";

/** The largest that IPv4 carries. */
export const MAX_DATAGRAM_BYTES = 65_507;

/** The largest frame: an entry of 1 MiB with its outline, a segment head, a large reply. */
export const MAX_FRAME_BYTES = 4_259_840;
/** How often a request may be passed on. */
export const MAX_HOPS = 8;

const body = bytes(MAX_FRAME_BYTES);
const datagramBytes = bytes(MAX_DATAGRAM_BYTES);

/** Frames of the transport itself, never seen by the node. */
const linkFrames = {
  /** What a peer says about itself, repeated until acknowledged; a higher sequence replaces a lower
   *  one. */
  peerInfo: [9, { sequence: uint, peerInfo: peerInfoSchema }],
  peerInfoAck: [10, { sequence: uint }],
  /** Part `part` of a frame of `totalBytes`, cut every `datagramBytes`. */
  chunk: [
    11,
    {
      stream: uint,
      totalBytes: integer(1, MAX_FRAME_BYTES),
      chunkBytes: integer(1, MAX_DATAGRAM_BYTES),
      index: u32,
      bytes: datagramBytes,
    },
  ],
  /** All parts below `base` are here, and of those from `base` on the ones with a bit set. Of this
   *  stream `windowBytes` may be in flight; 0 where nothing has arrived: it has to wait. */
  chunkAck: [12, { stream: uint, base: u32, windowBytes: u32, bits: datagramBytes }],
} as const;

export const REQUEST_CODE = 3;
export const RESPONSE_CODE = 4;

const frames = {
  /** Agreement check: sender's (index, term, chain), sent only about entries it knows committed. */
  logChecksum: [2, { index: uint, term: uint, checksum: u32 }],
  request: [REQUEST_CODE, { requestId: uint, hops: integer(0, MAX_HOPS), body }],
  response: [RESPONSE_CODE, { requestId: uint, body }],
  /** "You (id, incarnation) are not in the configuration that I have committed": fenced or waiting
   *  outside. */
  membershipNotice: [5, { clusterId: id16, term: uint, configuration }],
  /** Records a..b are damaged here: whoever holds them, send them back as "heal". */
  repairRequest: [6, { from: uint, to: uint }],
  repairResponse: [7, { firstIndex: uint, bytes: body }],
  shutdown: [8, { reason: text(256) }],
  /** What members have to know of each other's machines: the clock, and the size of the log at
   *  which the disk has no room any more. */
  resourceReport: [13, { wallMs: uint, fullAtBytes: uint }],
  /** The first entry that a leader keeps. */
  trimNotice: [14, { firstEntry: uint }],
} as const;

/** A raft message has code 1 and a number of its own behind it, in one array with its fields. */
export const RAFT_CODE = 1;
const termAndRound = { term: uint, round: uint };
const voteResult = choice("granted", "rejected", "deferred");
export const APPEND_CODE = 4;
export const APPEND_REPLY_CODE = 5;
export const APPEND_RESULTS = ["matched", "conflict", "diverged", "lost data"] as const;

export const raftMessages = variants({
  preVote: [0, { ...termAndRound, lastLogIndex: uint, lastLogTerm: uint }],
  preVoteReply: [1, { ...termAndRound, result: voteResult, requestTerm: uint }],
  vote: [2, { ...termAndRound, lastLogIndex: uint, lastLogTerm: uint, isLeadershipTransfer: bool }],
  voteReply: [3, { ...termAndRound, result: voteResult }],
  append: [
    APPEND_CODE,
    {
      ...termAndRound,
      prevLogIndex: uint,
      prevLogTerm: uint,
      leaderCommit: uint,
      prevChecksum: u32,
      bytes: body,
    },
  ],
  appendReply: [
    APPEND_REPLY_CODE,
    {
      ...termAndRound,
      result: choice(...APPEND_RESULTS),
      prevLogIndex: uint,
      matchIndex: uint,
      hintIndex: uint,
      hintTerm: uint,
      durableIndex: uint,
    },
  ],
  heartbeat: [6, { ...termAndRound, leaderCommit: uint }],
  heartbeatReply: [7, { ...termAndRound, durableIndex: uint, commitIndex: uint }],
  timeoutNow: [8, termAndRound],
  installSnapshot: [
    9,
    {
      ...termAndRound,
      lastIncludedIndex: uint,
      lastIncludedTerm: uint,
      configuration,
      bytes: body,
    },
  ],
  lostData: [10, { ...termAndRound, matchIndex: uint }],
});

export interface RaftFrame {
  readonly type: "raft";
  /** An append's `records` outline is empty here: the node fills it in from `bytes`. */
  readonly message: RaftMessage;
  /** append: chain before the first record. */
  readonly prevChecksum?: number;
  /** append: ready records; installSnapshot: the head. */
  readonly bytes?: Uint8Array;
}

export const applicationFrames = variants(frames);
export const allFrames = variants({ ...frames, ...linkFrames });

/** What travels inside sealed datagrams between met peers. A frame larger than a datagram goes by
 *  chunks and arrives whole. */
export type Frame = RaftFrame | ValueOf<typeof applicationFrames>;
export type WireFrame = RaftFrame | ValueOf<typeof allFrames>;
export type LinkFrame = Exclude<WireFrame, Frame>;
/** An answer may be packed on its way. */
export type OutgoingFrame =
  | Frame
  | { readonly type: "response"; readonly requestId: number; readonly body: Uint8Array | Packed };
