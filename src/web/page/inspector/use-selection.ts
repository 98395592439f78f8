/** Keeps the selected part of the picture from step to step, and provides the keys that select. */

import { useState } from "preact/hooks";
import type { SentMessage } from "../../../teaching/playground/run.ts";
import type { Scene } from "../../../teaching/trace/steps.ts";
import type { PictureSelection, Subject } from "../cluster/selection.ts";
import { type Shortcut, useShortcuts } from "../shell/shortcuts.ts";

/**
 * Returns the selection in a scene. A message is selected only while it is in the picture.
 *
 * @param replay - The messages of earlier steps, and a function that stops the playback, so that a
 *   selected message does not disappear. The live view omits it, because it draws no messages.
 */
export function useSelection(
  scene: Scene,
  replay?: { readonly inFlight: readonly SentMessage[]; readonly pause: () => void },
): PictureSelection {
  const [chosen, choose] = useState<Subject | null>(null);
  const envelopes = [...scene.arrows, ...(replay?.inFlight ?? [])];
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
    if (subject?.kind === "message") replay?.pause();
    choose(subject);
  };
  const selectNode: Shortcut = {
    keys: "123456789".split(""),
    label: "Select a node",
    run: (key) => select({ kind: "node", node: Number(key) }),
  };
  const selectMessage = {
    keys: ["m"],
    label: "Select the next message",
    run: () => select(messageAt(position + 1) ?? messageAt(0)),
  };
  useShortcuts(replay === undefined ? [selectNode] : [selectNode, selectMessage]);
  if (chosen?.kind === "message") return { subject: messageAt(position), select };
  return { subject: scene.nodes.some(({ id }) => id === chosen?.node) ? chosen : null, select };
}
