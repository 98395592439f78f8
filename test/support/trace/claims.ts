/**
 * Checks what the sentences of a replay claim against the scenes, and against the nodes' own
 * events. It reads only the text, as a user does, so it shares no logic with the code that writes
 * the text.
 */

import type { NodeState, NodeTraceEvent, Recording } from "../../../src/formats/trace/events.ts";
import { buildReplay } from "../../../src/teaching/trace/replay.ts";
import type { Step } from "../../../src/teaching/trace/steps.ts";

/** What a claim is checked against. */
interface Evidence {
  readonly step: Step;
  /** The acting node's state in the scene of the step. */
  readonly state: NodeState;
  /** The first event of the step. */
  readonly event: NodeTraceEvent;
  /** The acting node's events before `event`, since the start of its process. */
  readonly earlier: readonly NodeTraceEvent[];
}

/** A pattern, and the condition under which a sentence with it is true. */
type Claim = readonly [RegExp, (evidence: Evidence, ...numbers: number[]) => boolean];

const quorumOf = ({ voters }: NodeState): number => (voters.length >> 1) + 1;

function copiesOf(state: NodeState, index: number): number {
  const own = { id: state.leader!, matchIndex: state.durableIndex };
  return [own, ...state.matchIndexes].filter(
    ({ id, matchIndex }) => state.voters.includes(id) && matchIndex >= index,
  ).length;
}

function hasSentBefore({ event, earlier }: Evidence): boolean {
  if (event.type !== "send") return false;
  const { type, term } = event.message;
  return earlier.some(
    (old) =>
      old.type === "send" &&
      old.to === event.to &&
      old.message.type === type &&
      old.message.term === term,
  );
}

function hasArrow({ step }: Evidence, labels: RegExp): boolean {
  return step.scene.arrows.some(({ from, label }) => from === step.actor && labels.test(label));
}

const CLAIMS: readonly Claim[] = [
  [
    /^Leader \d+ (?!.*steps down)|so leader \d+ |but leader \d+ does not|is still the leader/,
    ({ state }) => state.role === "leader",
  ],
  [/^Candidate \d+ /, ({ state }) => state.role === "candidate"],
  [
    /not a candidate yet|own pre-vote|starts a pre-vote/,
    ({ state }) => state.role === "pre-candidate",
  ],
  [/(?:could win|pre-vote for) term (\d+)/, ({ state }, term) => state.term + 1 === term],
  [/asks .* again/, hasSentBefore],
  [
    /^Candidate .* asks/,
    ({ event, state }) => "message" in event && event.message.term === state.term,
  ],
  [
    /starts term (\d+)/,
    ({ state, step }, term) => state.term === term && state.votedFor === step.actor,
  ],
  [
    /(?:becomes the leader of|wins) term (\d+)/,
    ({ state }, term) => state.role === "leader" && state.term === term,
  ],
  [
    /(?:has|has only|makes) (\d+) of the (\d+) /,
    ({ state }, count, needed) => count < needed && needed === quorumOf(state),
  ],
  [
    /The vote in term (\d+) is split/,
    ({ step, state }, term) => {
      const votes = step.scene.nodes.map(
        (node) => node.state?.term === term && node.state.votedFor,
      );
      return state.voters.every(
        (id) => votes.filter((vote) => vote === id).length < quorumOf(state),
      );
    },
  ],
  [/^Node \d+ votes for node (\d+)/, ({ state }, id) => state.votedFor === id],
  [
    /^Node \d+ (?:votes|would vote) for/,
    (evidence) => !hasArrow(evidence, /^(no|would not|not now)$/),
  ],
  [
    /^Node \d+ (?:rejects|declines) (?:the|a delayed) (?:pre-)?vote/,
    (evidence) => !hasArrow(evidence, /^(yes|would vote)$/),
  ],
  [/^Node \d+ rejects (?:entr|the log)/, (evidence) => !hasArrow(evidence, /^ok/)],
  [/^Node \d+ (?:appends|finds that its log already)/, (evidence) => !hasArrow(evidence, /^no$/)],
  [
    /steps down/,
    ({ state, earlier }) =>
      state.role !== "leader" && (earlier.at(-1)?.state.role ?? "leader") === "leader",
  ],
  [
    /ends its campaign|no longer campaign/,
    ({ earlier }) => (earlier.at(-1)?.state.role ?? "candidate").endsWith("candidate"),
  ],
  [
    /that term (\d+) has begun, so/,
    ({ state, earlier }, term) => state.term === term && (earlier.at(-1)?.state.term ?? 0) < term,
  ],
  [/^Node \d+ .*accepts node (\d+) as/, ({ state }, id) => state.leader === id],
  [
    /begins its term/,
    ({ state, earlier }) =>
      !earlier.some((old) => old.type === "append" && old.state.term === state.term),
  ],
  [
    /a majority, ha(?:s|ve) .*on disk/,
    ({ state }) => copiesOf(state, state.commitIndex) >= quorumOf(state),
  ],
  [
    /^Entry (\d+) .*is on a majority/,
    ({ state }, index) => copiesOf(state, index) >= quorumOf(state),
  ],
  [/^Entry (\d+) .*does not commit/, ({ state }, index) => state.commitIndex < index],
  [
    /learns from the leader's heartbeat/,
    ({ state, earlier }) => state.commitIndex > earlier.at(-1)!.state.commitIndex,
  ],
  [
    /has synced entr\w+ (?:\d+ \w+ )?(\d+) to disk/,
    ({ state }, index) => index > 0 && state.durableIndex >= index,
  ],
  [
    /^Node \d+ appends entr\w+ (?:\d+ (?:to|and) )?(\d+)/,
    ({ state }, index) => state.lastIndex >= index,
  ],
  [
    /syncs \w+ to disk and acknowledges/,
    ({ state, event }) => state.durableIndex >= event.state.lastIndex,
  ],
  [
    /sends entr\w+ (?:\d+ (?:to|and) )?(\d+) .*to node (\d+), because it has no ack/,
    ({ state }, index, peer) =>
      state.matchIndexes.every(({ id, matchIndex }) => id !== peer || matchIndex < index),
  ],
  [/^Node \d+ starts as a learner/, ({ state, step }) => state.learners.includes(step.actor!)],
  [/^Node \d+ (?:starts as a follower|restarts)/, ({ state }) => state.role === "follower"],
];

/**
 * Returns the sentences of a recording's replay that are false, each with the claim that fails.
 * Checks only the steps in which one node acts.
 */
export function findFalseSentences(recording: Recording): readonly string[] {
  const positions = new Map<string, { lane: NodeTraceEvent[]; index: number }>();
  const lanes = new Map<number, NodeTraceEvent[]>();
  const ordinals = new Map<string, number>();
  for (const event of recording.events) {
    if (!("node" in event)) continue;
    const time = `${event.node}/${event.timeMs}`;
    const ordinal = ordinals.get(time) ?? 0;
    ordinals.set(time, ordinal + 1);
    if (event.type === "start" || event.type === "overflow") lanes.delete(event.node);
    if (!("state" in event)) continue;
    const lane = lanes.get(event.node) ?? [];
    lanes.set(event.node, lane);
    positions.set(`${time}/${ordinal}`, { lane, index: lane.push(event) - 1 });
  }
  return buildReplay(recording).steps.flatMap((step) => {
    const position = positions.get(step.id.replace(/\/silence$/, ""));
    const state = step.scene.nodes.find(({ id }) => id === step.actor)?.state;
    if (position === undefined || !state) return [];
    const { lane, index } = position;
    const evidence = {
      step,
      state,
      event: lane[index]!,
      get earlier() {
        return lane.slice(0, index);
      },
    };
    return CLAIMS.flatMap(([pattern, isTrue]) => {
      const match = pattern.exec(step.sentence);
      if (match === null || isTrue(evidence, ...match.slice(1).map(Number))) return [];
      return [`${step.sentence} (step ${step.id}, claim ${String(pattern)})`];
    });
  });
}
