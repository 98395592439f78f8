/** Hands out the link to a run, and opens a link from another user. */

import type { VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import { type Destination, parseLinkOrCommand } from "../../../teaching/playground/link.ts";
import { Dialog } from "../shell/controls.tsx";

interface ShareDialogProps {
  /** The fragment of the link to the current step. */
  readonly fragment: string;
  /** The command that replays the run in a terminal. */
  readonly command: string;
  readonly onOpen: (destination: Destination) => void;
  readonly onClose: () => void;
}

/** Shows the link and the command, and a field for a link whose address does not work here. */
export function ShareDialog({ fragment, command, onOpen, onClose }: ShareDialogProps): VNode {
  const pasted = useRef<HTMLInputElement>(null);
  const [problem, setProblem] = useState<string | null>(null);
  const submit = (event: Event) => {
    event.preventDefault();
    const link = parseLinkOrCommand(pasted.current!.value);
    if (link.ok) onOpen(link.value);
    else setProblem(link.rule);
  };
  return (
    <Dialog title="Share this run" class="share" onClose={onClose}>
      <p class="muted">
        The link contains the scenario, the rules that are off, your actions and this step. Nothing
        is uploaded.
      </p>
      <CopyField label="Link" text={new URL(fragment, location.href).href} />
      <CopyField label="Command for a terminal" text={command} />
      <form onSubmit={submit}>
        <div class="share-field">
          <label>
            Open a link or a command
            <input ref={pasted} aria-invalid={problem !== null} onInput={() => setProblem(null)} />
          </label>
          <button type="submit">Open</button>
        </div>
        {problem === null ? (
          <p class="muted">
            Paste a link here if it points to a file or to a port on another computer.
          </p>
        ) : (
          <p role="alert">{problem}</p>
        )}
      </form>
    </Dialog>
  );
}

function CopyField({ label, text }: { label: string; text: string }): VNode {
  const field = useRef<HTMLInputElement>(null);
  const [caption, setCaption] = useState("Copy");
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
      setCaption("Copied");
    } catch {
      // A page that another host serves over plain HTTP has no access to the clipboard.
      field.current?.focus();
      setCaption("Press Ctrl+C");
    }
  };
  return (
    <div class="share-field">
      <label>
        {label}
        <input ref={field} readOnly value={text} onFocus={() => field.current!.select()} />
      </label>
      <button type="button" aria-live="polite" onClick={() => void copy()}>
        {caption}
      </button>
    </div>
  );
}
