/** Shows the fields of the selected node, link, message or entry. */

import type { ComponentChildren, RefObject, VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { formatNumber } from "../../../base/text.ts";
import { MAX_LABEL_BYTES, type NodeState } from "../../../formats/trace/events.ts";
import type { Replay, Scene } from "../../../teaching/trace/steps.ts";
import { formatColumnIndex } from "../cluster/logs.tsx";
import type { Subject } from "../cluster/selection.ts";
import { ShortcutButton } from "../shell/controls.tsx";
import { useReveal } from "../shell/reveal.ts";
import { useShortcuts } from "../shell/shortcuts.ts";
import { describeSubject, FIELD_MEANINGS } from "./fields.ts";

interface InspectorProps {
  readonly subject: Subject;
  readonly scene: Scene;
  readonly labelOf: Replay["labelOf"];
  /** True if the scene is no longer the present state of a running cluster. */
  readonly isStale?: boolean;
  readonly onClose: () => void;
  /** The actions that apply to the subject. */
  readonly children?: ComponentChildren;
}

/** Shows a subject in a panel of its own, so that it covers no part of the picture. */
export function Inspector(props: InspectorProps): VNode {
  const { subject, scene, labelOf, isStale = false, onClose, children } = props;
  const { title, status, fields } = describeSubject(subject, scene, labelOf);
  const node = scene.nodes.find(({ id }) => subject.kind === "node" && id === subject.node);
  const followers = node?.state?.matchIndexes ?? [];
  const close = { keys: ["Escape"], label: "Close the inspector", run: onClose };
  useShortcuts([close]);
  const identity = subject.kind === "message" ? subject.envelope.message : subject;
  const panel = useBorrowedFocus(identity);
  useReveal(panel, identity);
  // After a mouse click, Space should play the replay, and not press the same button again.
  const handleClick = ({ detail, target }: MouseEvent) => {
    if (detail > 0 && !(target instanceof HTMLInputElement)) panel.current?.focus();
  };
  return (
    <section
      class="panel inspector"
      aria-label="Inspector"
      tabIndex={-1}
      ref={panel}
      onClick={handleClick}
    >
      <h2 aria-live="polite">
        {title} <span>{isStale ? `${status} (not current)` : status}</span>
      </h2>
      <dl>
        {fields.map(([name, value]) => (
          <div key={name} title={FIELD_MEANINGS[name]}>
            <dt>{name}</dt>
            {/* A long text scrolls, so the keyboard must be able to reach it. */}
            <dd tabIndex={String(value).length > MAX_LABEL_BYTES ? 0 : undefined}>
              {typeof value === "number" ? formatNumber(value) : value}
            </dd>
          </div>
        ))}
      </dl>
      {followers.length > 0 && <Followers followers={followers} />}
      {children}
      <ShortcutButton shortcut={close} icon="close" class="quiet inspector-close" />
    </section>
  );
}

/** Shows a leader's view of its followers. Only a simulation records nextIndex. */
function Followers({ followers }: { followers: NodeState["matchIndexes"] }): VNode {
  const recorded = (["nextIndex", "matchIndex"] as const).filter((name) =>
    followers.every((follower) => follower[name] !== undefined),
  );
  return (
    <table aria-label="Followers">
      <tbody>
        <tr>
          <th scope="row">follower</th>
          {followers.map(({ id }) => (
            <th key={id} scope="col">
              {id}
            </th>
          ))}
        </tr>
        {recorded.map((name) => (
          <tr key={name} title={FIELD_MEANINGS[name]}>
            <th scope="row">{name}</th>
            {followers.map(({ id, [name]: index }) => (
              <td key={id}>{formatColumnIndex(index!)}</td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}

/**
 * Returns the ref for a panel that takes the focus whenever `key` changes, so that Tab reaches its
 * buttons next. When the panel closes, a keyboard user gets the focus back on the selected element.
 * If that is gone, the diagram gets the focus.
 */
function useBorrowedFocus(key: object): RefObject<HTMLElement | null> {
  const panel = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    const element = panel.current!;
    const opener = document.querySelector<HTMLElement>('[role="button"]:focus-visible');
    element.focus({ preventScroll: true });
    return () => {
      if (!element.contains(document.activeElement)) return;
      if (opener?.isConnected) opener.focus({ preventScroll: true });
      else focusDiagram();
    };
  }, [key]);
  return panel;
}

/** Focuses the panel of the diagram, from which Tab reaches the nodes. */
export function focusDiagram(): void {
  document.querySelector(".diagram")?.closest("section")?.focus({ preventScroll: true });
}
