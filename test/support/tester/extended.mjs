/**
 * A Raft node for `raft test`, written as pure functions over one state value.
 *
 * It implements Figure 2 of the Raft paper with five extensions:
 * - Pre-vote (thesis §9.6). A node increments its term only if a majority would vote for it.
 * - A no-op at the start of each term (§8), which commits the entries of earlier terms.
 * - Pipelining (thesis §10.2.2). The leader advances nextIndex when it sends entries.
 * - At most two entries per AppendEntries message.
 * - Fast backup of nextIndex by conflict term (§5.3).
 *
 * Each handler takes a state and returns the next one. The fields `send` and `resetTimer` collect
 * the output of the current step.
 */
import { createInterface } from "node:readline";

const MAX_ENTRIES_PER_MESSAGE = 2;

/** Returns the state that follows one input. */
function step(previous, input) {
  if (input.type === "start") return handleStart(input);
  const state = { ...previous, send: [], resetTimer: false };
  switch (input.type) {
    case "timeout":
      return startPreVote(state);
    case "heartbeat":
      return replicateToAll(state);
    case "command":
      return appendCommand(state, input.command);
    case "message":
      return handleMessage(state, input.from, input.message);
    default:
      throw new Error(`unknown input type: ${input.type}`);
  }
}

function handleStart({ id, nodes, disk }) {
  return {
    id,
    peers: nodes.filter((node) => node !== id),
    term: disk?.term ?? 0,
    votedFor: disk?.votedFor ?? null,
    log: disk?.log ?? [],
    role: "follower",
    leaderId: null,
    commitIndex: 0,
    votes: [],
    nextIndex: {},
    matchIndex: {},
    send: [],
    resetTimer: true,
  };
}

function handleMessage(previous, from, message) {
  const isNewerTerm = message.term > previous.term && !hasProposedTerm(message);
  const state = isNewerTerm ? enterTerm(previous, message.term) : previous;
  switch (message.type) {
    case "PreVote":
      return handlePreVote(state, from, message);
    case "PreVoteReply":
      return handlePreVoteReply(state, from, message);
    case "RequestVote":
      return handleRequestVote(state, from, message);
    case "RequestVoteReply":
      return handleRequestVoteReply(state, from, message);
    case "AppendEntries":
      return handleAppendEntries(state, from, message);
    case "AppendEntriesReply":
      return handleAppendEntriesReply(state, from, message);
    default:
      throw new Error(`unknown message type: ${message.type}`);
  }
}

/** Reports whether the term of a message is one that a pre-candidate has only proposed. */
function hasProposedTerm({ type, voteGranted }) {
  return type === "PreVote" || (type === "PreVoteReply" && voteGranted);
}

function enterTerm(state, term) {
  return { ...state, term, votedFor: null, role: "follower", leaderId: null };
}

// Elections

function startPreVote(state) {
  const next = { ...state, role: "preCandidate", leaderId: null, votes: [], resetTimer: true };
  const request = { type: "PreVote", term: state.term + 1, ...lastLogPosition(state) };
  return countPreVote(broadcast(next, request), state.id);
}

function handlePreVote(state, from, request) {
  // A node trusts its leader until its own election timer fires, because it has no other clock.
  const voteGranted =
    state.leaderId === null && request.term > state.term && isUpToDate(state, request);
  const term = voteGranted ? request.term : state.term;
  return send(state, from, { type: "PreVoteReply", term, voteGranted });
}

function handlePreVoteReply(state, from, reply) {
  if (state.role !== "preCandidate" || reply.term !== state.term + 1) return state;
  return reply.voteGranted ? countPreVote(state, from) : state;
}

function countPreVote(state, voter) {
  const next = addVote(state, voter);
  return next.votes.length >= quorum(next) ? startElection(next) : next;
}

function startElection(state) {
  const term = state.term + 1;
  const next = { ...state, role: "candidate", term, votedFor: state.id, votes: [] };
  const request = { type: "RequestVote", term, ...lastLogPosition(state) };
  return countVote(broadcast(resetTimer(next), request), state.id);
}

function handleRequestVote(state, from, request) {
  const canVote = state.votedFor === null || state.votedFor === from;
  const voteGranted = request.term === state.term && canVote && isUpToDate(state, request);
  // A pre-candidate that grants a vote stops its pre-vote, so that the candidate has time to win.
  const next = voteGranted ? resetTimer({ ...state, role: "follower", votedFor: from }) : state;
  return send(next, from, { type: "RequestVoteReply", term: state.term, voteGranted });
}

function handleRequestVoteReply(state, from, reply) {
  if (state.role !== "candidate" || reply.term !== state.term) return state;
  return reply.voteGranted ? countVote(state, from) : state;
}

function countVote(state, voter) {
  const next = addVote(state, voter);
  return next.votes.length >= quorum(next) ? becomeLeader(next) : next;
}

function addVote(state, voter) {
  if (state.votes.includes(voter)) return state;
  return { ...state, votes: [...state.votes, voter] };
}

/** Reports whether the candidate's log is at least as up to date as this node's log (§5.4.1). */
function isUpToDate(state, { lastLogIndex, lastLogTerm }) {
  const own = lastLogPosition(state);
  if (lastLogTerm !== own.lastLogTerm) return lastLogTerm > own.lastLogTerm;
  return lastLogIndex >= own.lastLogIndex;
}

function becomeLeader(state) {
  const perPeer = (value) => Object.fromEntries(state.peers.map((peer) => [peer, value]));
  const leader = {
    ...state,
    role: "leader",
    leaderId: state.id,
    nextIndex: perPeer(state.log.length + 1),
    matchIndex: perPeer(0),
  };
  return appendCommand(leader, null);
}

// Replication: the leader

function appendCommand(state, command) {
  const log = [...state.log, [state.term, command]];
  return replicateToAll(maybeCommit({ ...state, log }));
}

function replicateToAll(state) {
  return state.peers.reduce((next, peer) => replicate(next, peer), state);
}

/**
 * Sends the next entries to a follower, and assumes that they will arrive. If they are lost, the
 * follower rejects the next heartbeat, and the leader retransmits them.
 */
function replicate(state, peer) {
  const prevLogIndex = state.nextIndex[peer] - 1;
  const entries = state.log.slice(prevLogIndex, prevLogIndex + MAX_ENTRIES_PER_MESSAGE);
  return send(setNextIndex(state, peer, prevLogIndex + entries.length + 1), peer, {
    type: "AppendEntries",
    term: state.term,
    prevLogIndex,
    prevLogTerm: termAt(state.log, prevLogIndex),
    entries,
    leaderCommit: state.commitIndex,
  });
}

function handleAppendEntriesReply(state, from, reply) {
  if (state.role !== "leader" || reply.term !== state.term) return state;
  return reply.success ? handleSuccess(state, from, reply) : handleRejection(state, from, reply);
}

function handleSuccess(state, peer, reply) {
  const matched = reply.matchIndex;
  if (matched <= state.matchIndex[peer]) return state;
  const nextIndex = Math.max(state.nextIndex[peer], matched + 1);
  const matchIndex = { ...state.matchIndex, [peer]: matched };
  const next = maybeCommit(setNextIndex({ ...state, matchIndex }, peer, nextIndex));
  return nextIndex <= next.log.length ? replicate(next, peer) : next;
}

function handleRejection(state, peer, { rejectedIndex, conflictTerm, conflictIndex }) {
  // A rejection has no index if the request was from an earlier term.
  if (rejectedIndex === undefined || rejectedIndex <= state.matchIndex[peer]) return state;
  const lastIndexOfTerm = state.log.findLastIndex(([term]) => term === conflictTerm) + 1;
  const hint = lastIndexOfTerm > 0 ? lastIndexOfTerm + 1 : conflictIndex;
  const nextIndex = Math.max(state.matchIndex[peer] + 1, Math.min(state.nextIndex[peer], hint));
  return replicate(setNextIndex(state, peer, nextIndex), peer);
}

/** Commits the highest index that a majority stores, if its entry is of this term (§5.4.2). */
function maybeCommit(state) {
  const indexes = [state.log.length, ...Object.values(state.matchIndex)].sort((a, b) => b - a);
  const index = indexes[quorum(state) - 1];
  if (index <= state.commitIndex || termAt(state.log, index) !== state.term) return state;
  return { ...state, commitIndex: index };
}

// Replication: the follower

function handleAppendEntries(state, from, request) {
  const { prevLogIndex, prevLogTerm, entries, leaderCommit } = request;
  const reply = (next, fields) =>
    send(next, from, { type: "AppendEntriesReply", term: state.term, ...fields });
  if (request.term < state.term) return reply(state, { success: false });

  const follower = resetTimer({ ...state, role: "follower", leaderId: from });
  if (termAt(state.log, prevLogIndex) !== prevLogTerm) {
    const conflict = findConflict(state.log, prevLogIndex);
    return reply(follower, { success: false, rejectedIndex: prevLogIndex, ...conflict });
  }

  const log = mergeEntries(state.log, prevLogIndex, entries);
  const matchIndex = prevLogIndex + entries.length;
  const commitIndex = Math.max(state.commitIndex, Math.min(leaderCommit, matchIndex));
  return reply({ ...follower, log, commitIndex }, { success: true, matchIndex });
}

/** Returns the term at `index` and its first index, or the end of a log that is too short. */
function findConflict(log, index) {
  if (index > log.length) return { conflictTerm: null, conflictIndex: log.length + 1 };
  const conflictTerm = termAt(log, index);
  let conflictIndex = index;
  while (termAt(log, conflictIndex - 1) === conflictTerm) conflictIndex -= 1;
  return { conflictTerm, conflictIndex };
}

/** Adds entries to the log. Truncates only at a conflict, because the request may be late. */
function mergeEntries(log, prevLogIndex, entries) {
  const firstNew = entries.findIndex(([term], i) => termAt(log, prevLogIndex + 1 + i) !== term);
  if (firstNew === -1) return log;
  return [...log.slice(0, prevLogIndex + firstNew), ...entries.slice(firstNew)];
}

// Helpers

/** Returns the term of an entry, 0 for index 0, or undefined if the log has no such index. */
function termAt(log, index) {
  return index === 0 ? 0 : log[index - 1]?.[0];
}

function lastLogPosition({ log }) {
  return { lastLogIndex: log.length, lastLogTerm: termAt(log, log.length) };
}

function quorum(state) {
  return Math.floor((state.peers.length + 1) / 2) + 1;
}

function setNextIndex(state, peer, index) {
  return { ...state, nextIndex: { ...state.nextIndex, [peer]: index } };
}

function resetTimer(state) {
  return { ...state, resetTimer: true };
}

function send(state, to, message) {
  return { ...state, send: [...state.send, { to, ...message }] };
}

function broadcast(state, message) {
  return state.peers.reduce((next, peer) => send(next, peer, message), state);
}

// Input and output

function formatAnswer(state) {
  return JSON.stringify({
    send: state.send,
    resetTimer: state.resetTimer,
    // The protocol has no role for a pre-candidate.
    role: state.role === "preCandidate" ? "follower" : state.role,
    commitIndex: state.commitIndex,
    disk: { term: state.term, votedFor: state.votedFor, log: state.log },
  });
}

let current = null;
createInterface({ input: process.stdin }).on("line", (line) => {
  current = step(current, JSON.parse(line));
  process.stdout.write(`${formatAnswer(current)}\n`);
});
