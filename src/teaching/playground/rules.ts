/**
 * Lists the rules of Raft that the playground can switch off, with the source code of each.
 *
 * This file is only data. The bundler applies the edits to the copy of the simulator in the page's
 * worker (build/source-edits.ts), and the page shows them as a diff. No node contains a switch.
 */

/** A replacement of text in one source file. */
export interface Edit {
  /** The path of the file, relative to the repository root and with forward slashes. */
  readonly file: string;
  /** The code to replace. It must occur exactly once in the file. */
  readonly find: string;
  readonly replace: string;
}

/** A check that is not in the paper, and that would hide or repair what a missing rule causes. */
export interface Defense {
  /** What the real code does, as one sentence. */
  readonly description: string;
  readonly edits: readonly Edit[];
}

/** A rule of Raft that has a switch. */
export interface SwitchableRule {
  /** The name of the switch, as a noun phrase of at most 30 characters. */
  readonly title: string;
  /** The rule, as one sentence without its section. */
  readonly statement: string;
  /** The section of the Raft paper, such as "§5.4.1". */
  readonly section: string;
  /** What the rule does when it prevents a violation. It follows "Here the rule". */
  readonly benefit: string;
  /** A sentence for that step, if the rule only withholds a promise and does not save the entry. */
  readonly caveat?: string;
  /**
   * The edits that remove the rule. Both sides of an edit are whole lines with whole statements.
   * They either declare the same single constant, or nothing that later lines use.
   */
  readonly edits: readonly Edit[];
  /** The further defenses that the switch removes too. */
  readonly defenses: readonly Defense[];
}

/** The name of a rule, as a link spells it. */
export type RuleName =
  | "durable-vote"
  | "up-to-date-log"
  | "previous-entry"
  | "own-term-commit"
  | "sync-before-ack";

/** The rules by name, in the order in which the page lists them. */
export const RULES: Readonly<Record<RuleName, SwitchableRule>> = {
  "durable-vote": {
    title: "Persistent vote",
    statement: "A node remembers its vote across a restart.",
    section: "§5.2",
    benefit: "prevents a second vote",
    edits: [
      {
        file: "src/storage/directory/hard-state.ts",
        find: "  const current = hardState.term >= minTerm ? hardState : { term: minTerm, votedFor: null };",
        replace: "  const current = { term: Math.max(hardState.term, minTerm), votedFor: null };",
      },
    ],
    defenses: [],
  },
  "up-to-date-log": {
    title: "Up-to-date log check",
    statement: "A voter refuses a candidate whose log is older than its own.",
    section: "§5.4.1",
    benefit: "stops an outdated candidate",
    edits: [
      {
        file: "src/raft/election.ts",
        find: `  const lastTerm = state.log.lastTerm;
  if (candidate.lastLogTerm !== lastTerm) return candidate.lastLogTerm > lastTerm;
  return candidate.lastLogIndex >= state.log.lastIndex;`,
        replace: "  return true;",
      },
    ],
    defenses: [],
  },
  "previous-entry": {
    title: "Previous entry check",
    statement: "A follower accepts entries only if the entry before them matches the leader's.",
    section: "§5.3",
    benefit: "finds the conflict",
    edits: [
      {
        file: "src/raft/append-entries.ts",
        find: `  if (append.prevLogIndex >= log.baseIndex && localPrevTerm !== append.prevLogTerm) {
    if (localPrevTerm !== undefined && append.prevLogIndex <= state.commitIndex) {
      return rejectAsDiverged(state, from, append, append.prevLogIndex);
    }
    return reject(state, from, append, "conflict", 0);
  }`,
        replace: `  // Any entry at prevLogIndex will do, but a log cannot have a gap.
  if (append.prevLogIndex > log.lastIndex) return reject(state, from, append, "conflict", 0);`,
      },
    ],
    defenses: [
      {
        description:
          "Checksums are chained, so a node that reads an entry after the wrong predecessor treats its log as corrupt.",
        edits: [
          {
            file: "src/formats/record.ts",
            find: "  return crc32(bytes.subarray(offset + LENGTH_OFFSET, offset + size), checksumBefore);",
            replace: "  return readU32(bytes, offset); // Trust the stored checksum.",
          },
        ],
      },
      {
        description: "A node stops if the terms in its log would decrease.",
        edits: [
          {
            file: "src/raft/term-runs.ts",
            find: `    assert(
      term >= this.lastTerm,
      () => \`an entry of term \${term} was appended after an entry of term \${this.lastTerm}\`,
    );`,
            replace: "",
          },
        ],
      },
      {
        description: "A follower stops before it deletes an entry that it has reported as a match.",
        edits: [
          {
            file: "src/raft/append-entries.ts",
            find: `  assert(
    index > state.following.verifiedIndex,
    \`cannot truncate at index \${index}, because that entry matches the leader's log\`,
  );`,
            replace:
              "  state.following.verifiedIndex = Math.min(state.following.verifiedIndex, index - 1);",
          },
        ],
      },
    ],
  },
  "own-term-commit": {
    title: "Current-term commit rule",
    statement: "A leader counts replicas only for entries of its own term.",
    section: "§5.4.2",
    benefit: "prevents a false promise",
    caveat: "The entry can still be overwritten.",
    edits: [
      {
        file: "src/raft/commit.ts",
        find: "  if (index <= state.commitIndex || state.log.termAt(index) !== state.hardState.term) return;",
        replace: "  if (index <= state.commitIndex) return;",
      },
    ],
    defenses: [],
  },
  "sync-before-ack": {
    title: "Sync before acknowledgment",
    statement: "A follower syncs an entry to its disk before it acknowledges the entry.",
    section: "Figure 2",
    benefit: "prevents a false promise",
    caveat: "This copy can still be lost.",
    edits: [
      {
        file: "src/raft/append-entries.ts",
        find: "  if (action === null) following.isAckDue = true;",
        replace: "  following.isAckDue = true;",
      },
      {
        file: "src/raft/append-entries.ts",
        find: "  following.ackedIndex = Math.min(following.verifiedIndex, durableIndex);",
        replace: "  following.ackedIndex = following.verifiedIndex;",
      },
    ],
    defenses: [
      {
        description:
          "A leader notices a follower whose disk lacks acknowledged entries, and bars it from voting instead of sending them again.",
        edits: [
          {
            file: "src/raft/lost-data.ts",
            find: "  return peerReply.durableIndex < acknowledgedIndex && peerReply.round > peer.matchRound;",
            replace: "  return false;",
          },
          {
            file: "src/raft/replication.ts",
            find: "  if (reply.prevLogIndex <= peer.matchIndex) return;",
            replace: `  if (reply.prevLogIndex <= peer.matchIndex) {
    if (reply.prevLogIndex !== peer.probePrevLogIndex) return;
    peer.matchIndex = 0;
  }`,
          },
        ],
      },
    ],
  },
};

/** The names of all rules, in the order of `RULES`. */
export const RULE_NAMES = Object.keys(RULES) as readonly RuleName[];

/** Returns all edits that the switch of a rule applies, including those of its defenses. */
export function editsOfRule(name: RuleName): readonly Edit[] {
  const { edits, defenses } = RULES[name];
  return [...edits, ...defenses.flatMap((defense) => defense.edits)];
}

/** Returns the given rules in the order of `RULES`, each of them once. */
export function sortRules(names: readonly RuleName[]): readonly RuleName[] {
  return RULE_NAMES.filter((name) => names.includes(name));
}
