/**
 * Tests how records move between the log and AppendEntries messages, and how members compare their
 * committed entries.
 */

import { describe, expect, it } from "vitest";
import { DivergenceCheck } from "../../../../src/node/replica/divergence-check.ts";
import {
  Replication,
  type ReplicationDependencies,
} from "../../../../src/node/replica/replication.ts";
import { encodeMembers } from "../../../../src/formats/control-command.ts";
import type { Frame } from "../../../../src/formats/frames.ts";
import {
  checksumSeed,
  encodePayloads,
  encodeRecord,
  NO_CLIENT,
  RECORD_KIND,
} from "../../../../src/formats/record.ts";
import type { Core } from "../../../../src/raft/core.ts";
import type { RaftMessage } from "../../../../src/raft/messages.ts";
import type { AppendAction } from "../../../../src/raft/types.ts";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";
import type { Connection } from "../../../../src/network/transport/types.ts";
import { ReplicaFixture, type SentFrame } from "../../../support/node/replica-fixture.ts";
import { append as appendMessage } from "../../../support/raft/core-fixture.ts";
import { stub } from "../../../support/stub.ts";

const PEER = { id: 2, incarnation: "22".repeat(16), bootId: "bb".repeat(16) };
const SEED = checksumSeed("ab".repeat(16));

/** Encodes a record with one entry, which is either `text` or a configuration. */
function recordOf(
  firstIndex: number,
  term: number,
  text: string,
  prevChecksum: number,
  isConfiguration = false,
): Uint8Array {
  const payload = isConfiguration
    ? encodeMembers([{ id: 1, incarnation: "11".repeat(16), role: "voter" }])
    : new TextEncoder().encode(text);
  const kind = isConfiguration ? RECORD_KIND.configuration : RECORD_KIND.client;
  const fields = { firstIndex, term, kind, timeMs: 0, clientId: NO_CLIENT, firstSequence: 1 };
  return encodeRecord(fields, encodePayloads([payload]), prevChecksum);
}

const checksumOf = (bytes: Uint8Array): number =>
  new DataView(bytes.buffer, bytes.byteOffset).getUint32(0);

/**
 * Returns a fake Raft core and a fake log, with arrays that record the calls to them.
 *
 * @param records - The records in the log, each of which contains one entry.
 * @param terms - The term of each entry according to the core.
 * @param action - The value that `core.step` returns.
 */
function createFollower(
  records: readonly Uint8Array[],
  terms: readonly number[],
  action: AppendAction | null,
) {
  const steps: { message: RaftMessage; differsAt: number | null | undefined }[] = [];
  const operations: string[] = [];
  const core = {
    lastIndex: records.length,
    commitIndex: records.length,
    isLogStateKnown: true,
    termAt: (index: number) => (index === 0 ? 0 : terms[index - 1]),
    step(_: unknown, message: RaftMessage, __: number, differsAt?: number | null) {
      steps.push({ message, differsAt });
      return action;
    },
  };
  const log = {
    lastIndex: records.length,
    lastChecksum: records.length === 0 ? SEED : checksumOf(records.at(-1) ?? new Uint8Array(8)),
    checksumAt: (index: number) => {
      const bytes = records[index - 1];
      return bytes === undefined ? undefined : { checksum: checksumOf(bytes), lastIndex: index };
    },
    read: (index: number) => {
      const bytes = records[index - 1];
      return bytes === undefined ? null : { bytes, firstIndex: index, lastIndex: index };
    },
    isReadPending: () => false,
    truncate: (index: number, checksum: number) =>
      operations.push(`truncate ${index} after ${checksum}`),
    append: (bytes: Uint8Array) => operations.push(`append ${bytes.length}`),
    trimBefore: (firstEntry: number) => operations.push(`trim before ${firstEntry}`),
  };
  return { core: core as unknown as Core, log: log as unknown as DiskLog, steps, operations };
}

function appendFrame(
  prevIndex: number,
  prevTerm: number,
  prevChecksum: number,
  records: readonly Uint8Array[],
): Extract<Frame, { type: "raft" }> {
  const bytes = new Uint8Array(records.flatMap((encoded) => [...encoded]));
  return {
    type: "raft",
    message: appendMessage(2, prevIndex, prevTerm, []),
    prevChecksum,
    bytes,
  };
}

const recorder = { recordSend: () => {}, recordReceive: () => {} };

function handleAppend(
  { core, log }: ReturnType<typeof createFollower>,
  frame: ReturnType<typeof appendFrame>,
) {
  if (frame.message.type !== "append") throw new Error("expected an AppendEntries message");
  const replication = new Replication(stub<ReplicationDependencies>({ core, log, recorder }));
  return replication.handleAppendEntries(PEER, frame, frame.message, 0);
}

const first = recordOf(1, 1, "one", SEED);
const second = recordOf(2, 1, "two", checksumOf(first));
const otherSecond = recordOf(2, 1, "other", checksumOf(first));
const third = recordOf(3, 2, "three", checksumOf(second));
const APPEND_ALL: AppendAction = { truncateFrom: null, appendFrom: 1, installSnapshot: false };
const TRUNCATE_FROM_2: AppendAction = { truncateFrom: 2, appendFrom: 2, installSnapshot: false };

describe("Replication.handleAppendEntries", () => {
  it("passes the indexes, terms and membership changes of the received entries to the Raft core", () => {
    const follower = createFollower([], [], APPEND_ALL);
    const configuration = recordOf(2, 1, "", checksumOf(first), true);
    handleAppend(follower, appendFrame(0, 0, SEED, [first, configuration]));
    expect(follower.steps[0]?.message).toMatchObject({
      records: [
        { firstIndex: 1, lastIndex: 1, term: 1 },
        { firstIndex: 2, lastIndex: 2, term: 1, members: [{ id: 1, role: "voter" }] },
      ],
    });
    expect(follower.operations).toEqual([`append ${first.length + configuration.length}`]);
  });

  it("truncates conflicting entries first, and then appends only the entries that the Raft core accepts", () => {
    const follower = createFollower([first, otherSecond], [1, 1], {
      ...TRUNCATE_FROM_2,
      appendFrom: 3,
    });
    handleAppend(follower, appendFrame(0, 0, SEED, [first, second, third]));
    expect(follower.operations).toEqual([
      `truncate 2 after ${checksumOf(first)}`,
      `append ${third.length}`,
    ]);
  });

  it("keeps the log's chained checksums valid if the first entry from the leader replaces a conflicting entry", () => {
    const follower = createFollower([first, otherSecond], [1, 1], TRUNCATE_FROM_2);
    handleAppend(follower, appendFrame(1, 1, checksumOf(first), [second]));
    expect(follower.operations).toEqual([
      `truncate 2 after ${checksumOf(first)}`,
      `append ${second.length}`,
    ]);
  });

  it("changes nothing if a record in the message has an invalid checksum", () => {
    const follower = createFollower([], [], APPEND_ALL);
    const corrupt = second.slice();
    corrupt[70] = (corrupt[70] ?? 0) ^ 1;
    expect(handleAppend(follower, appendFrame(0, 0, SEED, [first, corrupt]))).not.toBeNull();
    expect(follower.steps).toEqual([]);
    expect(follower.operations).toEqual([]);
  });

  const matching = appendFrame(0, 0, SEED, [first, second]);
  it.each([
    [
      "reports diverged logs if an entry has the same index and term as the leader's but a different checksum",
      1,
      matching,
      1,
    ],
    [
      "reports diverged logs if a heartbeat carries a different checksum for the entry at prevLogIndex",
      1,
      appendFrame(1, 1, checksumOf(first), []),
      1,
    ],
    [
      "treats entries with the same index but different terms as an ordinary conflict, not as diverged logs",
      2,
      matching,
      null,
    ],
  ])("%s", (_, term, frame, differsAt) => {
    const follower = createFollower([recordOf(1, term, "ONE", SEED)], [term], null);
    handleAppend(follower, frame);
    expect(follower.steps[0]?.differsAt).toBe(differsAt);
  });
});

describe("Replication when the terms cached in memory disagree with the log on disk", () => {
  const TERM_MISMATCH = /entry \d is stored with term \d, but the log's metadata says term \d/;
  it("throws instead of truncating an entry that is identical to the leader's entry", () => {
    const follower = createFollower([first, second, third], [1, 1, 1], TRUNCATE_FROM_2);
    expect(() =>
      handleAppend(follower, appendFrame(1, 1, checksumOf(first), [second, third])),
    ).toThrow(TERM_MISMATCH);
    expect([follower.steps, follower.operations]).toEqual([[], []]);
  });

  it("throws instead of wrongly rejecting a matching AppendEntries message", () => {
    const follower = createFollower([first, second, third], [1, 1, 1], null);
    expect(() => handleAppend(follower, appendFrame(3, 2, checksumOf(third), []))).toThrow(
      TERM_MISMATCH,
    );
    expect(follower.steps).toEqual([]);
  });

  it("truncates the log instead of throwing if known disk corruption explains the mismatch", () => {
    const follower = createFollower([first, second, third], [1, 1, 1], TRUNCATE_FROM_2);
    Object.assign(follower.core, { isLogStateKnown: false });
    handleAppend(follower, appendFrame(1, 1, checksumOf(first), [second, third]));
    expect(follower.operations[0]).toBe(`truncate 2 after ${checksumOf(first)}`);
  });

  it("throws instead of sending or verifying an entry with the wrong term", () => {
    const records = [first, second, third];
    const sendWithTerms = (terms: readonly number[], fromIndex: number) => () => {
      const { core, log } = createFollower(records, terms, null);
      const leaderCore = Object.assign(core, { role: "leader", term: 2, reportSent: () => {} });
      const action = { to: 2, term: 2, round: 7, fromIndex, maxBytes: 1_024, commitIndex: 1 };
      const deps = stub<ReplicationDependencies>({ core: leaderCore, log });
      new Replication(deps).sendAppendEntries(action, undefined, 5);
    };
    expect(sendWithTerms([1, 1, 2], 3)).not.toThrow();
    expect(sendWithTerms([1, 1, 1], 3)).toThrow(TERM_MISMATCH);
    expect(sendWithTerms([2, 2, 2], 1)).toThrow(TERM_MISMATCH);
    expect(sendWithTerms([1, 0, 2], 3)).toThrow(TERM_MISMATCH);
    expect(sendWithTerms([1, 1, 1], 4)).toThrow(TERM_MISMATCH);
    const { core, log } = createFollower(records, [1, 1, 1], null);
    const check = { type: "logChecksum", index: 3, term: 2, checksum: checksumOf(third) } as const;
    expect(() => new DivergenceCheck(core, log).isDivergent(check)).toThrow(TERM_MISMATCH);
  });
});

describe("Replication.sendAppendEntries", () => {
  const action = { to: 2, term: 2, round: 7, fromIndex: 2, maxBytes: 1 << 20, commitIndex: 1 };

  /**
   * Sends one AppendEntries message. Returns the frames that were sent, the arguments of
   * `core.reportSent`, and the arguments of `log.read`.
   */
  function performSend(
    overrides = {},
    { term = 2, datagramBytes = 1_200, isConnected = true } = {},
  ) {
    const [reports, frames, read]: [unknown[], unknown[], unknown[]] = [[], [], []];
    const deps = stub<ReplicationDependencies>({
      core: {
        role: "leader",
        term,
        termAt: () => 1,
        reportSent: (...sent: unknown[]) => reports.push(sent),
      },
      log: {
        lastIndex: 3,
        read: (index: number, maxBytes: number) => {
          read.push(index, maxBytes);
          return { bytes: second, firstIndex: 2, lastIndex: 2, prevChecksum: 9 };
        },
        checksumAt: (index: number) => ({ checksum: 77, lastIndex: index }),
      },
      endpoint: {
        sendTracked: (_, frame, isBackground) => {
          frames.push({ ...frame, isBackground });
          return null;
        },
      },
      recorder,
      maxDatagramBytes: () => datagramBytes,
    });
    const connection = isConnected ? ({ remote: {} } as Connection) : undefined;
    const replication = new Replication(deps);
    replication.sendAppendEntries({ ...action, ...overrides }, connection, 5);
    return { reports, frames, read };
  }

  it("sends one message and tells the Raft core which entries were sent", () => {
    const { reports, frames } = performSend();
    const message = { prevLogIndex: 1, prevLogTerm: 1, round: 7 };
    expect(frames).toMatchObject([{ type: "raft", prevChecksum: 9, message, bytes: second }]);
    expect(reports).toEqual([[2, 2, 1, 2, second.length, 5]]);
  });

  it.each([
    ["fills a message beyond the size of one datagram", 1, 1_200, 32_768, false],
    [
      "sends committed entries to a lagging follower at background priority",
      2,
      1_200,
      49_152,
      true,
    ],
    [
      "fills a whole datagram for a lagging follower if the network allows very large datagrams",
      2,
      60_000,
      59_840,
      true,
    ],
  ])("%s", (_, commitIndex, datagramBytes, maxBytes, isBackground) => {
    const { frames, read } = performSend({ commitIndex }, { datagramBytes });
    expect([read, frames]).toMatchObject([[2, maxBytes], [{ isBackground }]]);
  });

  it("sends nothing if the term has changed since the Raft core requested the message", () => {
    expect(performSend({}, { term: 3 })).toEqual({ reports: [], frames: [], read: [] });
  });

  it("sends a heartbeat with the checksum of the last entry if there are no entries to send", () => {
    const { reports, frames } = performSend({ fromIndex: 4 });
    expect(frames).toMatchObject([{ prevChecksum: 77, message: { prevLogIndex: 3 } }]);
    expect(reports).toEqual([[2, 2, 3, 3, 0, 5]]);
  });

  it("lets the Raft core retry later if the follower is disconnected when a message is due", () => {
    const { reports, frames } = performSend({}, { isConnected: false });
    expect([frames, reports.length]).toEqual([[], 1]);
  });
});

describe("DivergenceCheck", () => {
  it("reports that a follower's log has diverged if a committed entry has a different checksum than on the leader", () => {
    const { core, log } = createFollower([first, second], [1, 1], null);
    const check = new DivergenceCheck(core, log);
    const checksumFrame = (index: number, checksum: number) =>
      ({ type: "logChecksum", index, term: 1, checksum }) as const;
    expect(check.isDivergent(checksumFrame(2, checksumOf(second)))).toBe(false);
    expect(check.isDivergent(checksumFrame(2, checksumOf(second) ^ 1))).toBe(true);
    expect(check.isDivergent(checksumFrame(3, 1))).toBe(false);
    const lagging = { commitIndex: 1, termAt: () => 1 } as unknown as Core;
    expect(new DivergenceCheck(lagging, log).isDivergent(checksumFrame(2, 1))).toBe(false);
    const seeking = { checksumAt: () => undefined } as unknown as DiskLog;
    expect(new DivergenceCheck(core, seeking).isDivergent(checksumFrame(2, 1))).toBe(false);
  });

  it("lets a follower trim entries only after their checksum has matched the leader's checksum", () => {
    const { core, log, operations } = createFollower([first, second, third], [1, 1, 2], null);
    const check = new DivergenceCheck(core, log);
    const differs = (checksum: number): boolean =>
      check.isDivergent({ type: "logChecksum", index: 2, term: 1, checksum });
    check.handleTrimNotice(9);
    expect([differs(checksumOf(second) ^ 1), differs(checksumOf(second))]).toEqual([true, false]);
    check.handleTrimNotice(9);
    check.handleTrimNotice(1);
    expect(operations).toEqual([0, 2, 1].map((index) => `trim before ${index}`));
  });

  it("compares a follower's log with the leader's at the highest index that both know to be committed", () => {
    const { log } = createFollower([first, second], [1, 1], null);
    const leader = { commitIndex: 2, termAt: () => 1 } as unknown as Core;
    const check = new DivergenceCheck(leader, log);
    const sent = () =>
      check
        .framesToSend()
        .map(({ to, frame }) => [to, frame.type === "logChecksum" && frame.index]);
    check.recordPeerCommit(2, 1);
    check.recordPeerCommit(3, 5);
    expect(sent()).toEqual([
      [2, 1],
      [3, 2],
    ]);
    check.recordPeerCommit(2, 2);
    expect(sent()).toEqual([
      [2, 2],
      [3, 2],
    ]);
  });
});

/**
 * Classifies an AppendEntries frame as "old" if its records are already committed, or as "new" if
 * they are not. Returns null if the frame contains no records.
 */
function kindOf({ frame }: SentFrame): "old" | "new" | null {
  if (frame.type !== "raft" || frame.message.type !== "append") return null;
  if (frame.bytes?.length === 0) return null;
  return frame.message.prevLogIndex < frame.message.leaderCommit ? "old" : "new";
}

describe("Replication in a three-node cluster", () => {
  it("sends new entries to an up-to-date follower before it sends old entries to a lagging follower", () => {
    const cluster = new ReplicaFixture(3);
    const findLeader = () =>
      cluster.nodes.find(({ replica: { core } }) => core.role === "leader" && core.commitIndex > 0);
    let mixed = 0;
    for (let step = 0; step < 2_000; step++) {
      cluster.step(1);
      const leader = findLeader();
      // Partition the first follower repeatedly, so that it lags each time it reconnects.
      const laggingId = cluster.nodes.find((node) => node !== leader)?.self.id;
      const fromLeader = cluster.inFlight.filter(({ from }) => from === leader?.self.id);
      const kinds = fromLeader.flatMap((sent) =>
        kindOf(sent) === (sent.to === laggingId ? "old" : "new") ? [kindOf(sent)] : [],
      );
      if (kinds.includes("old") && kinds.includes("new")) {
        mixed++;
        expect(kinds.join(" ")).toMatch(/^(new ?)+(old ?)+$/);
      }
      cluster.isolatedId = leader !== undefined && step % 200 < 100 ? laggingId! : 0;
      cluster.deliverAll();
      cluster.append();
    }
    expect(mixed).toBeGreaterThan(20);
  });
});
