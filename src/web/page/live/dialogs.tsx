/** Asks the user where to transfer leadership, whether to stop the leader, and what to restart. */

import type { ComponentChildren } from "preact";
import type { NodeId } from "../../../base/types.ts";
import { formatEntryText } from "../../../teaching/trace/entry-text.ts";
import type { Action, LiveUpdate } from "../../portable/api.ts";
import { Dialog } from "../shell/controls.tsx";
import type { Leader } from "./cluster.ts";
import { Untrusted } from "./panels.tsx";

/** The number of characters of a host name that the title of a dialog shows. */
const MAX_HOST_LENGTH = 64;

interface LeaderDialogProps {
  readonly leader: Leader;
  /** Called with the action that the user has chosen, or with null to cancel. */
  readonly onClose: (action: Action | null) => void;
}

/** Offers the running voters as the next leader. */
export function TransferDialog({ leader, onClose }: LeaderDialogProps) {
  const choice = (to: NodeId | null, key: string | null, title: string, text: ComponentChildren) =>
    ({ action: { type: "transfer", to }, key, title, text }) as const;
  const choices = leader.otherVoters.map(({ id, host }) =>
    choice(id, id < 10 ? String(id) : null, `Node ${id}`, <Untrusted text={host ?? ""} />),
  );
  choices.unshift(choice(null, "a", "Automatic", "The most up-to-date voter"));
  return (
    <ChoiceDialog
      title={`Transfer leadership from node ${leader.id}`}
      choices={choices}
      // The result tells the user that this node is already the leader.
      unlisted={{ key: String(leader.id), action: { type: "transfer", to: leader.id } }}
      onClose={onClose}
    >
      <p>The leader brings the chosen node up to date, and tells it to start an election.</p>
    </ChoiceDialog>
  );
}

/** Names the node that would stop, warns of the consequences, and offers two ways to stop it. */
export function StopDialog({
  leader,
  update,
  onClose,
}: LeaderDialogProps & { readonly update: LiveUpdate }) {
  const { id, term, host, voterCount, quorum, otherVoters } = leader;
  const keepsQuorum = otherVoters.length >= quorum;
  const choices: Choice[] = [
    {
      action: { type: "stop", id, term, kill: false },
      key: "g",
      title: "Stop gracefully",
      text: keepsQuorum
        ? "The node transfers leadership first."
        : "The node finishes its writes first.",
    },
    {
      action: { type: "stop", id, term, kill: true },
      key: "k",
      title: "Kill, like a power failure",
      text: keepsQuorum
        ? "The followers time out and hold an election."
        : "The node exits immediately.",
    },
  ];
  const title = `Stop node ${id}${host === null ? "" : ` on ${formatEntryText(host, MAX_HOST_LENGTH)}`}?`;
  return (
    <ChoiceDialog title={title} choices={choices} onClose={onClose}>
      <p>
        Node {id} is the leader in term {term}.{" "}
        {update.localNodes.some((node) => node.id === id) ? (
          "You can restart it from this page."
        ) : (
          <>
            This page cannot start it again. To do that, repeat the <code>raft up</code> command on
            its machine.
          </>
        )}
      </p>
      {id === update.servingNode && (
        <p class="live-dialog-warning">
          <strong>This page will be disconnected,</strong> because node {id} serves it. To watch the
          election, use the page of <code>raft ui</code> instead.
        </p>
      )}
      {!keepsQuorum && (
        <p class="live-dialog-warning">
          <strong>The cluster will lose its quorum.</strong> It needs {quorum} of {voterCount}{" "}
          {voterCount === 1 ? "voter" : "voters"}, and would have {otherVoters.length} left. It
          accepts no appends until enough voters are running again.
        </p>
      )}
    </ChoiceDialog>
  );
}

/** Offers the nodes of the local cluster that are not running. */
export function RestartDialog({
  update,
  onClose,
}: Pick<LeaderDialogProps, "onClose"> & { readonly update: LiveUpdate }) {
  const choices = update.localNodes
    .filter(({ isRunning }) => !isRunning)
    .map(({ id }): Choice => {
      const state = update.nodes.find((node) => node.id === id)?.state;
      const text = state ? `Last seen in term ${state.term}` : "Not running";
      return {
        action: { type: "restart", id },
        key: id < 10 ? String(id) : null,
        title: `Node ${id}`,
        text,
      };
    });
  return (
    <ChoiceDialog title="Restart a node" choices={choices} onClose={onClose}>
      <p>The node starts as a follower, with its stored term, vote and log.</p>
    </ChoiceDialog>
  );
}

/** One button of a dialog. */
interface Choice {
  readonly action: Action;
  /** The key that chooses it, in lowercase. */
  readonly key: string | null;
  readonly title: string;
  readonly text: ComponentChildren;
}

interface ChoiceDialogProps extends Pick<LeaderDialogProps, "onClose"> {
  readonly title: string;
  readonly choices: readonly Choice[];
  /** A further choice that has a key but no button. */
  readonly unlisted?: Pick<Choice, "key" | "action">;
  readonly children: ComponentChildren;
}

/** Shows a dialog with one button per choice. The focus starts on the harmless Close button. */
function ChoiceDialog({ title, choices, unlisted, children, onClose }: ChoiceDialogProps) {
  const handleKeyDown = (event: KeyboardEvent) => {
    if (event.ctrlKey || event.metaKey || event.altKey || event.repeat) return;
    const choice = [...choices, unlisted].find((other) => other?.key === event.key.toLowerCase());
    if (choice === undefined) return;
    event.preventDefault();
    onClose(choice.action);
  };
  return (
    <Dialog
      title={title}
      class="live-dialog"
      onClose={() => onClose(null)}
      onKeyDown={handleKeyDown}
    >
      {children}
      <div class="live-choices">
        {choices.map(({ action, key, title, text }) => (
          <button
            key={title}
            type="button"
            aria-keyshortcuts={key ?? undefined}
            onClick={() => onClose(action)}
          >
            <strong>{title}</strong>
            {key !== null && <kbd aria-hidden="true">{key.toUpperCase()}</kbd>}
            <span>{text}</span>
          </button>
        ))}
      </div>
      <button type="button" class="live-cancel" onClick={() => onClose(null)}>
        Cancel <kbd aria-hidden="true">Esc</kbd>
      </button>
    </Dialog>
  );
}
