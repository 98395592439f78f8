/**
 * The JSON lines that the tester exchanges with a student's program. `src/docs/own-raft.md` is the
 * specification. It is fixed, because programs that follow it must keep working.
 */

import { formatList } from "../../base/lists.ts";
import { nearestWord } from "../../base/nearest-word.ts";
import type { LogIndex, NodeId, Term } from "../../base/types.ts";

/** A log entry. The command is any JSON value, and null for a no-op. */
export type ReportedEntry = readonly [term: Term, command: unknown];

/** A log. The entry with index 1 is at position 0. */
export type Log = readonly ReportedEntry[];

/** The persistent state of Figure 2. A program may add fields, and gets them back after a crash. */
export interface NodeDisk {
  readonly term: Term;
  readonly votedFor: NodeId | null;
  readonly log: Log;
}

/** A message of any type, including those that a program has invented. */
export interface Message {
  readonly to: NodeId;
  readonly type: string;
  readonly [field: string]: unknown;
}

/** One of the four messages of Figure 2. */
export type StandardMessage = Message & { readonly term: Term } & (
    | { readonly type: "RequestVote"; readonly lastLogIndex: LogIndex; readonly lastLogTerm: Term }
    | { readonly type: "RequestVoteReply"; readonly voteGranted: boolean }
    | {
        readonly type: "AppendEntries";
        readonly prevLogIndex: LogIndex;
        readonly prevLogTerm: Term;
        readonly entries: Log;
        readonly leaderCommit: LogIndex;
      }
    | { readonly type: "AppendEntriesReply"; readonly success: false }
    | { readonly type: "AppendEntriesReply"; readonly success: true; readonly matchIndex: LogIndex }
  );

/** A line that the tester writes to a node. */
export type Input =
  | {
      readonly type: "start";
      readonly id: NodeId;
      readonly nodes: readonly NodeId[];
      readonly disk: NodeDisk | null;
    }
  | { readonly type: "timeout" | "heartbeat" }
  | { readonly type: "command"; readonly command: string }
  | { readonly type: "message"; readonly from: NodeId; readonly message: Message };

/** The line with which a node answers an input. It includes all of the node's visible state. */
export interface Answer {
  readonly send: readonly Message[];
  readonly resetTimer: boolean;
  readonly role: "follower" | "candidate" | "leader";
  readonly commitIndex: LogIndex;
  readonly disk: NodeDisk;
}

/** The reason why a program could not be tested any further. It is not a fault in its Raft. */
export interface ProgramError {
  readonly kind: "error";
  readonly name:
    | "exit"
    | "output"
    | "field"
    | "silence"
    | "memory"
    | "leak"
    | "flood"
    | "nondeterminism";
  /** Full sentences that say what happened and what to do, on one or more lines. */
  readonly text: string;
}

/** The largest number of messages in one answer. Figure 2 needs at most four. */
const MAX_SENT_MESSAGES = 100;

/**
 * The largest number of lists and objects that may enclose a value in an answer. Figure 2 needs
 * five. The tester compares and encodes answers recursively, so its stack limits their depth.
 */
const MAX_ANSWER_DEPTH = 1_000;

/** The longest piece of a program's output that an error quotes, in characters. */
const MAX_QUOTE_LENGTH = 200;

type FieldType = readonly [description: string, isValid: (value: unknown) => boolean];
type Fields = Readonly<Record<string, FieldType>>;

const INTEGER: FieldType = ["an integer", Number.isSafeInteger];
const BOOLEAN: FieldType = ["true or false", (value) => typeof value === "boolean"];
const ENTRIES: FieldType = [
  'a list of entries such as [[1, "x1"]]',
  (value) =>
    Array.isArray(value) &&
    value.every((entry) => Array.isArray(entry) && entry.length >= 2 && INTEGER[1](entry[0])),
];

const ANSWER_FIELDS: Fields = {
  send: ["a list of objects", (value) => Array.isArray(value) && value.every(isObject)],
  resetTimer: BOOLEAN,
  role: [
    '"follower", "candidate" or "leader"',
    (value) => value === "follower" || value === "candidate" || value === "leader",
  ],
  commitIndex: ["an integer from 0", (value) => INTEGER[1](value) && Number(value) >= 0],
  disk: ["an object", isObject],
};

const DISK_FIELDS: Fields = {
  term: INTEGER,
  votedFor: ["a node's ID or null", (value) => value === null || INTEGER[1](value)],
  log: ENTRIES,
};

const ADDRESS_FIELDS: Fields = {
  to: INTEGER,
  type: ["a string", (value) => typeof value === "string"],
};

/** The fields of the messages of Figure 2, besides `to` and `type`. */
export const MESSAGE_FIELDS: Readonly<Record<StandardMessage["type"], Fields>> = {
  RequestVote: { term: INTEGER, lastLogIndex: INTEGER, lastLogTerm: INTEGER },
  RequestVoteReply: { term: INTEGER, voteGranted: BOOLEAN },
  AppendEntries: {
    term: INTEGER,
    prevLogIndex: INTEGER,
    prevLogTerm: INTEGER,
    entries: ENTRIES,
    leaderCommit: INTEGER,
  },
  AppendEntriesReply: { term: INTEGER, success: BOOLEAN },
};

/** Checks whether a validated message has one of the four types of Figure 2. */
export function isStandard(message: Message): message is StandardMessage {
  return Object.hasOwn(MESSAGE_FIELDS, message.type);
}

/**
 * Parses and validates a line that `node` has printed. The messages of the answer are sorted by
 * receiver, because many languages iterate over a map in a random order.
 *
 * @param nodes - The IDs of all nodes in the run.
 */
export function parseAnswer(
  line: string,
  node: NodeId,
  nodes: readonly NodeId[],
): Answer | ProgramError {
  const value = parseJson(line);
  if (!isObject(value) || !["send", "role", "commitIndex"].some((name) => name in value))
    return strayOutput(`Node ${node} has printed a line that is not an answer in JSON:`, line);
  const answer = value as unknown as Answer;
  const problem =
    findExcessiveDepth(value) ??
    findInvalidField(value, ANSWER_FIELDS, "The answer") ??
    findInvalidField(answer.disk, DISK_FIELDS, "The disk") ??
    answer.send.map((message) => findInvalidMessage(message, nodes)).find((text) => text !== null);
  if (problem !== undefined) {
    const text = `Node ${node} does not follow the protocol. ${problem}\n    ${quote(line)}`;
    return { kind: "error", name: "field", text };
  }
  if (answer.send.length > MAX_SENT_MESSAGES) {
    const text = `Node ${node} floods the network with ${answer.send.length} messages in one answer. The limit is ${MAX_SENT_MESSAGES}.\nSend each message once. If it is lost, a later timeout or heartbeat can send it again.`;
    return { kind: "error", name: "flood", text };
  }
  const { send, resetTimer, role, commitIndex, disk } = answer;
  return { send: send.toSorted((a, b) => a.to - b.to), resetTimer, role, commitIndex, disk };
}

/** Returns the error for output that is not the one answer to an input. */
export function strayOutput(sentence: string, output: string): ProgramError {
  const text = `${sentence}\n    ${quote(output) || "(an empty line)"}\nStandard output is only for the answers, one line for each input. Print anything else to standard error.`;
  return { kind: "error", name: "output", text };
}

/** Returns the first line of a program's output, shortened to a length that suits an error. */
export function quote(output: string): string {
  const [line = ""] = output.split(/\r?\n|\r$/, 1);
  return line.length > MAX_QUOTE_LENGTH ? `${line.slice(0, MAX_QUOTE_LENGTH)}...` : line;
}

function findExcessiveDepth(answer: object): string | null {
  if (!isDeeperThan(answer, MAX_ANSWER_DEPTH)) return null;
  return `The answer nests lists and objects more than ${MAX_ANSWER_DEPTH} levels deep. Use a flat list instead.`;
}

function isDeeperThan(value: unknown, levels: number): boolean {
  if (typeof value !== "object" || value === null) return false;
  if (levels === 0) return true;
  const children: readonly unknown[] = Array.isArray(value) ? value : Object.values(value);
  return children.some((child) => isDeeperThan(child, levels - 1));
}

function findInvalidMessage(message: Message, nodes: readonly NodeId[]): string | null {
  const problem = findInvalidField(message, ADDRESS_FIELDS, "A message");
  if (problem !== null) return problem;
  if (!nodes.includes(message.to))
    return `A message has "to": ${message.to}, but the nodes are ${formatList(nodes)}.`;
  if (!isStandard(message)) return null;
  const subject = `The ${message.type} message`;
  const isSuccess = message.type === "AppendEntriesReply" && message.success === true;
  return (
    findInvalidField(message, MESSAGE_FIELDS[message.type], subject) ??
    (isSuccess ? findInvalidField(message, { matchIndex: INTEGER }, subject) : null)
  );
}

function findInvalidField(object: object, fields: Fields, subject: string): string | null {
  for (const name in fields) {
    const [description, isValid] = fields[name]!;
    const value: unknown = Reflect.get(object, name);
    if (isValid(value)) continue;
    if (value !== undefined)
      return `${subject} has "${name}": ${quote(JSON.stringify(value))}, but that must be ${description}.`;
    const others = Object.keys(object).filter((other) => !(other in fields));
    const similar = nearestWord(name, others);
    return `${subject} lacks the field "${name}", which must be ${description}.${similar === null ? "" : ` It has "${similar}".`}`;
  }
  return null;
}

function parseJson(line: string): unknown {
  try {
    // Some runtimes start their output with a byte order mark.
    return JSON.parse(line.trimStart());
  } catch {
    return undefined;
  }
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
