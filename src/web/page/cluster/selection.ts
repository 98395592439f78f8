/** Lets the user select a part of the diagram or of the logs, by mouse or by keyboard. */

import type { LogIndex, NodeId } from "../../../base/types.ts";
import type { SentMessage } from "../../../teaching/playground/run.ts";
import type { Arrow } from "../../../teaching/trace/steps.ts";

/** A part of the picture that the user can select. */
export type Subject =
  | { readonly kind: "node"; readonly node: NodeId }
  /** The link between two nodes. `node` is the lower ID. */
  | { readonly kind: "link"; readonly node: NodeId; readonly peer: NodeId }
  | { readonly kind: "entry"; readonly node: NodeId; readonly index: LogIndex }
  /** An arrow of the current step, or an earlier message that is still in flight. */
  | { readonly kind: "message"; readonly envelope: Arrow | SentMessage };

/** The parts of the picture that a violation of a safety property concerns. */
export interface Marks {
  readonly nodes: readonly NodeId[];
  /** What is wrong with those nodes, in at most 14 characters. */
  readonly label: string;
  /** The cells of the logs. A cell is empty if the fault is that the node lacks the entry. */
  readonly entries: readonly { readonly node: NodeId; readonly index: LogIndex }[];
}

/** The selected part of the picture, and the function that changes it. */
export interface PictureSelection {
  readonly subject: Subject | null;
  readonly select: (subject: Subject | null) => void;
}

/**
 * Returns the attributes that turn an element into a button that selects `subject`. It returns none
 * if `selection` is undefined. SVG has no button element, so the keys are handled here.
 */
export function selectable(
  selection: PictureSelection | undefined,
  subject: Subject,
  label: string,
) {
  if (selection === undefined) return {};
  return {
    role: "button",
    tabindex: 0,
    "aria-label": label,
    "aria-current": selection.subject !== null && isSame(selection.subject, subject),
    onClick: () => selection.select(subject),
    onKeyDown: (event: Event & { readonly key: string }) => {
      if (event.key !== "Enter" && event.key !== " ") return;
      event.preventDefault();
      selection.select(subject);
    },
  } as const;
}

function isSame(a: Subject, b: Subject): boolean {
  return Object.entries(a).every(([field, value]) => Reflect.get(b, field) === value);
}
