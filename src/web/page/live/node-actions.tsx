/** Offers the actions for the node that the inspector of the live view shows. */

import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { NodeId } from "../../../base/types.ts";
import type { LiveUpdate } from "../../portable/api.ts";
import { KeyButton } from "../shell/controls.tsx";
import { useReveal } from "../shell/reveal.ts";
import { useShortcuts } from "../shell/shortcuts.ts";
import { type ActionOnNode, useRefusal } from "./actions.tsx";
import { obstacleToNodeAction, type NodeActionType } from "./availability.ts";
import { StopDialog } from "./stop-dialog.tsx";

interface NodeActionsProps {
  readonly id: NodeId;
  /** The latest update, even if the view is paused. */
  readonly update: LiveUpdate;
  /** The reason why no action can work now, or null. */
  readonly obstacle: string | null;
  /** Starts an action, and resumes a paused view. */
  readonly perform: (action: ActionOnNode) => void;
}

/** Shows the same buttons whatever the node's state is, so that none moves or loses the focus. */
export function NodeActions(props: NodeActionsProps): VNode {
  const { id, update, obstacle, perform } = props;
  const reasonFor = (type: NodeActionType) => obstacle ?? obstacleToNodeAction(type, id, update);
  const reasons = {
    stop: reasonFor("stop"),
    restart: reasonFor("restart"),
    transfer: reasonFor("transfer"),
  };
  const { attempt, refusal } = useRefusal(reasons);
  const [isConfirming, setConfirming] = useState(false);
  useEffect(() => {
    if (obstacle !== null) setConfirming(false);
  }, [obstacle]);

  const stop = {
    keys: ["s"],
    label: "Stop or kill",
    run: attempt("stop", () => setConfirming(true)),
  };
  const restart = {
    keys: ["r"],
    label: "Restart",
    isDestructive: true,
    run: attempt("restart", () => perform({ type: "restart", id })),
  };
  const transfer = {
    keys: ["l"],
    label: "Make leader",
    isDestructive: true,
    run: attempt("transfer", () => perform({ type: "transfer", to: id })),
  };
  useShortcuts([stop, restart, transfer]);
  const status = useRef<HTMLParagraphElement>(null);
  useReveal(status, refusal);
  return (
    <>
      <div class="action-bar" role="group" aria-label={`Actions for node ${id}`}>
        <KeyButton shortcut={stop} disabledReason={reasons.stop} class="live-stop" />
        <KeyButton shortcut={restart} disabledReason={reasons.restart} />
        <KeyButton shortcut={transfer} disabledReason={reasons.transfer} />
        <p ref={status} role="status">
          {refusal}
        </p>
      </div>
      {isConfirming && (
        <StopDialog
          {...{ id, update }}
          onClose={(action) => {
            setConfirming(false);
            if (action !== null) perform(action);
          }}
        />
      )}
    </>
  );
}
