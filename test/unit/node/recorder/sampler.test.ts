/** Tests which replication events a node records under load. */

import { describe, expect, it } from "vitest";
import { MAX_MEMBERS } from "../../../../src/base/limits.ts";
import { MAX_BUFFERED_EVENTS } from "../../../../src/node/recorder/event-buffer.ts";
import {
  BURST_ROUNDS,
  EVENTS_AFTER_ELECTION,
  TOKENS_PER_PEER,
  EventSampler,
  TOKENS_PER_SECOND,
} from "../../../../src/node/recorder/sampler.ts";

/** Offers `eventsPerRound` events for each round, and returns the round of each admitted event. */
function offer(
  sampler: EventSampler,
  roundsPerSecond: number,
  seconds: number,
  eventsPerRound = 2,
) {
  const admitted: number[] = [];
  for (let round = 0; round < roundsPerSecond * seconds; round++)
    for (let i = 0; i < eventsPerRound; i++)
      if (sampler.admit(round, (1_000 * round) / roundsPerSecond)) admitted.push(round);
  return admitted;
}

describe("EventSampler", () => {
  it("admits every event indefinitely at a low rate", () => {
    expect(offer(new EventSampler(0), TOKENS_PER_SECOND, 600, 1)).toHaveLength(
      TOKENS_PER_SECOND * 600,
    );
  });

  it.each([30, 1_000, 20_000])(
    "admits fewer events in a minute than the buffer holds (%i rounds per second)",
    (rate) => {
      const sampler = new EventSampler(0);
      sampler.setPeerCount(MAX_MEMBERS - 1);
      const { length } = offer(sampler, rate, 60, 6);
      expect(length).toBeGreaterThan((MAX_MEMBERS - 1) * TOKENS_PER_PEER);
      expect(length).toBeLessThan(MAX_BUFFERED_EVENTS * 0.85);
    },
  );

  it.each([
    [[4], 4],
    [[4, 1], 1],
  ])("sizes the first burst by the latest of the peer counts %j", (counts, peers) => {
    const sampler = new EventSampler(0);
    for (const count of counts) sampler.setPeerCount(count);
    expect(offer(sampler, 10_000, 0.5)).toHaveLength(peers * TOKENS_PER_PEER);
  });

  it("gains no tokens from a peer count that has not changed", () => {
    const sampler = new EventSampler(0);
    sampler.setPeerCount(4);
    offer(sampler, 10_000, 0.5);
    sampler.setPeerCount(4);
    expect(sampler.admit(0, 500)).toBe(false);
  });

  it("admits whole bursts of rounds, and the same ones on a leader and a follower", () => {
    const [leader, follower] = [4, 1].map((eventsPerRound) => {
      const rounds = offer(new EventSampler(0), 5_000, 30, eventsPerRound);
      return [...new Set(rounds.filter((round) => round > 20_000))];
    });
    expect(leader).toEqual(follower);
    expect(leader!.length).toBeGreaterThanOrEqual(6 * BURST_ROUNDS);
    const burstStarts = leader!.filter((round, i) => leader![i - 1] !== round - 1);
    expect(burstStarts.length * BURST_ROUNDS).toBe(leader!.length);
  });

  it("admits the first events after a change of leader under any load", () => {
    const sampler = new EventSampler(0);
    offer(sampler, 10_000, 0.5);
    sampler.handleLeaderChange();
    const decisions = Array.from({ length: 1_000 }, (_, round) => sampler.admit(round, 500));
    expect(decisions.indexOf(false)).toBe(EVENTS_AFTER_ELECTION);
  });

  it.each([
    ["a silent second", [12_000]],
    ["a second with few events", [10_500, 11_000, 11_600]],
  ])("stops sampling after %s", (_, timesMs) => {
    const sampler = new EventSampler(0);
    offer(sampler, 5_000, 10);
    expect(sampler.isSampling).toBe(true);
    expect(timesMs.map((nowMs) => sampler.admit(50_001, nowMs)).at(-1)).toBe(true);
    expect(sampler.isSampling).toBe(false);
  });
});
