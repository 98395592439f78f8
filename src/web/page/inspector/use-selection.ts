/** Keeps the selected part of the picture from step to step, and provides the keys that select. */

import { useState } from "preact/hooks";
import type { SentMessage } from "../../../teaching/playground/run.ts";
import type { Scene } from "../../../teaching/trace/steps.ts";
import type { PictureSelection, Subject } from "../cluster/selection.ts";
import { useShortcuts } from "../shell/shortcuts.ts";

/**
 * Returns the selection in a scene. A message is selected only while it is in the picture.
 *
 * @param pause - Stops the playback, so that a selected message does not disappear.
 */
export function useSelection(
  scene: Scene,
  inFlight: readonly SentMessage[],
  pause: () => void,
): PictureSelection {
  const [chosen, choose] = useState<Subject | null>(null);
  const envelopes = [...scene.arrows, ...inFlight];
  // A rebuilt replay has new arrows, but they refer to the same recorded messages.
  const position = envelopes.findIndex(
    ({ message, to }) =>
      chosen?.kind === "message" &&
      message === chosen.envelope.message &&
      to === chosen.envelope.to,
  );
  const messageAt = (at: number): Subject | null =>
    envelopes[at] === undefined ? null : { kind: "message", envelope: envelopes[at] };
  const select = (subject: Subject | null) => {
    if (subject?.kind === "message") pause();
    choose(subject);
  };
  useShortcuts([
    {
      keys: "123456789".split(""),
      label: "Select a node",
      run: (key) => select({ kind: "node", node: Number(key) }),
    },
    {
      keys: ["m"],
      label: "Select the next message",
      run: () => select(messageAt(position + 1) ?? messageAt(0)),
    },
  ]);
  if (chosen?.kind === "message") return { subject: messageAt(position), select };
  return { subject: scene.nodes.some(({ id }) => id === chosen?.node) ? chosen : null, select };
}
