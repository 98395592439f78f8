/** Explains the keys, the pictures and the words of the page to a newcomer. */

import { type ComponentChildren, Fragment, type VNode } from "preact";
import { Dialog } from "./controls.tsx";
import { formatKey, listShortcuts } from "./shortcuts.ts";

type Definitions = readonly (readonly [name: string, meaning: string])[];

const LEGEND: Definitions = [
  ["Filled node", "The leader. Only the leader accepts new entries."],
  ["Old leader", "A leader that has not yet learned that a later term has a leader."],
  [
    "Ring",
    "The election timer. If it runs out before the leader resets it, the node starts an election.",
  ],
  ["Halo", "The node that acts in this step."],
  ["Dashed node", "A node that is down or paused. Its last known log stays visible."],
  ["Last known", "The node may have advanced, but the page lacks those events."],
  [
    "Arrow",
    "A message. Its label is outlined when sent, filled when received, and crossed out if lost.",
  ],
  ["would vote", "A reply to a pre-vote. It is dashed, because it is not a vote."],
  ["ok up to 4", "A follower has the leader's log up to index 4 on disk."],
  ["1 -> 2 …", "A message of this step, with the field names of the paper's Figure 2."],
  ["Small triangle", "A message of an earlier step that is still in flight."],
  ["Dotted line", "Two nodes that cannot communicate."],
  [
    "Cell",
    "A log entry, with its term as a number and a color. The cluster's own entries are in italics. “…” stands for a text that is not known to this page.",
  ],
  ["Hatched cell", "An entry that a leader has just overwritten."],
  [
    "Filled cell",
    "This node knows that the entry is committed. Followers learn that after the leader. Any node that restarts must learn it again.",
  ],
  ["Framed cells", "The last entries that a voter compares: its own and the candidate's."],
  ["Red frame", "A node or an entry that a violation concerns. “!” marks what is wrong."],
  [
    "Timeline",
    "The steps, divided into terms. ● marks an election, ▼ a fault, ■ a note, ◆ your action, ✖ a violation and ★ the step at which a restored rule prevents it.",
  ],
];

const GLOSSARY: Definitions = [
  ["Term", "A numbered period that begins with an election. It has at most one leader."],
  ["Majority", "More than half of the voters. Any two majorities have a node in common."],
  [
    "Committed",
    "Never to be overwritten. A leader commits an entry of its own term once a majority has it on disk, and all earlier entries with it.",
  ],
  ["Commit index", "The last entry that a node knows to be committed. It is not stored on disk."],
  [
    "Up to date",
    "Of two logs, the one whose last entry has the higher term is more up to date. If the terms are equal, the longer one is.",
  ],
  ["Heartbeat", "The leader's regular message, which resets the election timers."],
  ["Sync", "To write to disk, so that the data survives a crash."],
  ["Candidate", "A node that asks for votes. A pre-candidate asks for pre-votes."],
  ["No-op", "An empty entry that a new leader appends in order to commit the earlier ones."],
  [
    "Pre-vote",
    "A trial election that changes no term. Only its winner starts a real one. It is not in the paper, so the playground folds it away until you press Pre-votes.",
  ],
  ["Learner", "A node that copies the log but does not vote."],
  [
    "§5.2",
    "A section of the Raft paper, “In Search of an Understandable Consensus Algorithm”. “Thesis” is Diego Ongaro's dissertation.",
  ],
];

interface HelpProps {
  /** Whether the shortcuts that are a letter or a symbol are on. */
  readonly allowsCharacters: boolean;
  readonly onAllowCharacters: (allows: boolean) => void;
  readonly onClose: () => void;
  /** An explanation of the current view, which comes first. */
  readonly children?: ComponentChildren;
}

/** Shows the help dialog, with the shortcuts of the current view. */
export function Help({ allowsCharacters, onAllowCharacters, onClose, children }: HelpProps): VNode {
  return (
    <Dialog title="Help" class="help" onClose={onClose}>
      {children}
      <div class="help-columns">
        <section>
          <h3>Keyboard</h3>
          <dl>
            {listShortcuts().map(({ keys, label, isDestructive }) => (
              <Fragment key={label}>
                <dt>{namesOf(keys).flatMap((name) => [<kbd key={name}>{name}</kbd>, " "])}</dt>
                <dd>{isDestructive ? `${label} (hold the key)` : label}</dd>
              </Fragment>
            ))}
          </dl>
          <label>
            <input
              type="checkbox"
              checked={allowsCharacters}
              onChange={(event) => onAllowCharacters(event.currentTarget.checked)}
            />
            Use letters and symbols as shortcuts
          </label>
        </section>
        <DefinitionList title="Pictures" definitions={LEGEND} />
        <DefinitionList title="Words" definitions={GLOSSARY} />
      </div>
    </Dialog>
  );
}

/** Returns the names of a shortcut's keys. More than two keys are a range, such as the digits. */
function namesOf(keys: readonly string[]): string[] {
  return keys.length > 2 ? [`${keys[0]} to ${keys.at(-1)}`] : keys.map(formatKey);
}

function DefinitionList(props: { title: string; definitions: Definitions }): VNode {
  return (
    <section>
      <h3>{props.title}</h3>
      <dl>
        {props.definitions.map(([name, meaning]) => (
          <Fragment key={name}>
            <dt>{name}</dt>
            <dd>{meaning}</dd>
          </Fragment>
        ))}
      </dl>
    </section>
  );
}
