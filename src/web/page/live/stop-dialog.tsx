/** Asks the user whether to stop a node, and how. */

import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { NodeId } from "../../../base/types.ts";
import { formatEntryText } from "../../../teaching/trace/entry-text.ts";
import type { LiveUpdate } from "../../portable/api.ts";
import { Dialog } from "../shell/controls.tsx";
import { handleTextCharacter, runIfHeld } from "../shell/typing.ts";
import type { ActionOnNode } from "./actions.tsx";
import { findLeader, type QuorumShortfall, shortfallWithout } from "./cluster.ts";

/** The number of characters of a host name that the title of the dialog shows. */
const MAX_HOST_LENGTH = 64;

interface StopDialogProps {
  readonly id: NodeId;
  /** The latest update, even if the view is paused. */
  readonly update: LiveUpdate;
  /** Called with the action that the user has chosen, or with null to cancel. */
  readonly onClose: (action: ActionOnNode | null) => void;
}

/**
 * Names the node that would stop, warns of the consequences, and offers two ways to stop it. The
 * focus starts on the harmless Close button.
 */
export function StopDialog({ id, update, onClose }: StopDialogProps): VNode {
  const leader = findLeader(update.nodes);
  // The dialog keeps the role that it has named. If that changes, the server refuses the action.
  const [term] = useState(leader?.id === id ? leader.term : null);
  const shortfall = shortfallWithout(id, update.nodes);
  const choices = listChoices(term !== null && shortfall === null);
  const stop = (kill: boolean) => onClose({ type: "stop", id, term, kill });
  const isOpen = useRef(true);
  useLayoutEffect(() => () => void (isOpen.current = false), []);
  const handleKeyDown = (event: KeyboardEvent) => {
    if (event.ctrlKey || event.metaKey || event.altKey || event.repeat) return;
    const choice = choices.find(({ key }) => key === event.key.toLowerCase());
    if (choice !== undefined) {
      event.preventDefault();
      runIfHeld(event, choice.label, () => isOpen.current && stop(choice.kill));
    } else if (event.key.length === 1 && event.key !== " ") handleTextCharacter();
  };
  const host = update.nodes.find((node) => node.id === id)?.host ?? null;
  const title = `Stop node ${id}${host === null ? "" : ` on ${formatEntryText(host, MAX_HOST_LENGTH)}`}?`;
  return (
    <Dialog
      title={title}
      class="live-dialog"
      onClose={() => onClose(null)}
      onKeyDown={handleKeyDown}
    >
      <p>
        Node {id} is {term === null ? "not the leader" : `the leader in term ${term}`}.{" "}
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
          <strong>This page will be disconnected,</strong> because node {id} serves it. To keep
          watching, use the page of <code>raft ui</code> instead.
        </p>
      )}
      {shortfall !== null && <QuorumWarning {...shortfall} />}
      <div class="live-choices">
        {choices.map(({ kill, key, label, effect }) => (
          <button
            key={key}
            type="button"
            aria-keyshortcuts={key}
            data-destructive
            onClick={() => stop(kill)}
          >
            <strong>{label}</strong>
            <kbd aria-hidden="true">Hold {key.toUpperCase()}</kbd>
            <span>{effect}</span>
          </button>
        ))}
      </div>
      <button type="button" class="live-cancel" onClick={() => onClose(null)}>
        Cancel <kbd aria-hidden="true">Esc</kbd>
      </button>
    </Dialog>
  );
}

function QuorumWarning({ voterCount, quorum, remaining }: QuorumShortfall): VNode {
  return (
    <p class="live-dialog-warning">
      <strong>The cluster will have no quorum.</strong> It needs {quorum} of {voterCount}{" "}
      {voterCount === 1 ? "voter" : "voters"}, and would have {remaining} left. It accepts no
      appends until enough voters are running again.
    </p>
  );
}

/** @param changesLeader - True if the node is the leader, and another voter can succeed it. */
function listChoices(changesLeader: boolean) {
  return [
    {
      kill: false,
      key: "g",
      label: "Stop gracefully",
      effect: changesLeader
        ? "The node transfers leadership first."
        : "The node finishes its writes first.",
    },
    {
      kill: true,
      key: "k",
      label: "Kill, like a power failure",
      effect: changesLeader
        ? "The followers time out and hold an election."
        : "The node exits immediately.",
    },
  ];
}
