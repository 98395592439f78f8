/** Shows the user's draft above the value that it would replace. */

import type { VNode } from "preact";
import { useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { type Base64, MAX_VALUE_BYTES, whyReserved } from "../../portable/keys-api.ts";
import { refuseLineBreaks, showNotice, unlessDisabled } from "../shell/notice.tsx";
import { Button, Checkbox, KeyName, Value, VALUE_LIMIT, VERBATIM_FIELD } from "./controls.tsx";
import { DraftField } from "./draft-field.tsx";
import { formatDraft, hasMark, hasUniformLineEnds, MARK_ADVICE, parseDraft } from "./draft-text.ts";
import { describeSave } from "./effects.ts";
import { describeConflict, preconditionOf, type Reading } from "./reading.ts";
import { ESCAPE_ADVICE, parseText, toggleKeyEscapes } from "./text.ts";
import { type KeyDraft, type Keys, whyUnwritable } from "./use-keys.ts";

const LEASE_LOST = "This key had a lease. Saved without one, it would never expire.";

interface EditorProps {
  readonly keys: Keys;
  readonly draft: KeyDraft;
  /** The latest reading of the draft's key, or null if there is none yet. */
  readonly reading: Reading | null;
}

/** Shows the editor. A change in the store affects only the part below the text field. */
export function Editor({ keys, draft, reading }: EditorProps): VNode {
  const { name, precondition } = draft;
  const root = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => root.current!.querySelector<HTMLElement>("input, textarea")!.focus(), []);
  const value = useMemo(() => parseDraft(draft), [draft]);
  const isPending = keys.status?.outcome === "pending";
  // While the write is pending, the change that the page sees may be that write itself.
  const conflict = reading === null || isPending ? null : findConflict(draft, reading);
  const problem = findDraftProblem(draft, keys.viewport.selected, value);
  const isReserved = whyReserved(keys.viewport.selected) !== null;
  const reason = problem ?? whyUnwritable(keys) ?? conflict;
  // A null value would delete the key, but it always comes with a `problem`.
  const save = unlessDisabled(reason, () => void keys.write(value, precondition));
  const discard = () => {
    if (keys.status?.outcome === "unknown")
      showNotice("The draft is discarded, but your earlier write may still take effect.");
    keys.setDraft(null);
    if (name !== null) keys.select("");
  };
  const focusDraft = () => root.current!.querySelector("textarea")!.focus();
  const handleKeyDown = (event: KeyboardEvent) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) save();
    else if (event.key === "Enter" && event.target instanceof HTMLInputElement) {
      event.preventDefault();
      focusDraft();
    } else if (event.key === "Escape") root.current!.focus();
  };
  return (
    <div ref={root} class="keys-editor" tabIndex={-1} onKeyDown={handleKeyDown}>
      <div class="keys-bar">
        <Name keys={keys} draft={draft} />
        <SaveButton reason={reason} save={save} />
        <Button
          label="Discard"
          hotkey="q"
          isDestructive
          reason={isPending ? whyUnwritable(keys) : null}
          run={discard}
        />
      </div>
      <DraftField
        draft={draft}
        isReadOnly={isPending}
        onChange={(change) => keys.setDraft({ ...draft, ...change })}
      />
      <Notation keys={keys} draft={draft} problem={problem} />
      {reading !== null && reading.viewport.selected !== "" && !isReserved && (
        <Stored {...{ keys, draft, reading, conflict, value }} onContinue={focusDraft} />
      )}
    </div>
  );
}

/** Shows the Save button. Its shortcut needs Ctrl, so that a stray key press writes nothing. */
function SaveButton({ reason, save }: { reason: string | null; save: () => void }): VNode {
  return (
    <button
      type="button"
      class="primary"
      title={reason ?? undefined}
      aria-keyshortcuts="Control+Enter"
      aria-disabled={reason !== null}
      onClick={save}
    >
      Save <kbd aria-hidden="true">Ctrl+Enter</kbd>
    </button>
  );
}

/** Shows how the text stands for bytes, with the boxes that change it. */
function Notation(props: { keys: Keys; draft: KeyDraft; problem: string | null }): VNode {
  const { keys, draft, problem } = props;
  const whyLocked = keys.status?.outcome === "pending" ? whyUnwritable(keys) : null;
  const whyFixed = useMemo(() => whyNoToggle(draft), [draft]);
  let hint = "Esc leaves the field.";
  if (draft.isEscaped) hint = String.raw`Type \\ for a backslash.`;
  else if (hasMark(draft)) hint = "‹…› marks bytes that are not text.";
  const toggleEscapes = () => {
    const name = toggleKeyEscapes({ ...draft, text: draft.name ?? "" });
    const toggled = formatDraft(parseDraft(draft)!, !draft.isEscaped);
    keys.setDraft({ ...draft, ...toggled, name: draft.name && name!.text });
  };
  return (
    <div class="keys-bar">
      <p role="status" class={problem === null ? "muted" : "keys-warning"}>
        {problem ?? hint}
      </p>
      {hasUniformLineEnds(draft) && (
        <Checkbox
          label="CRLF line ends"
          isChecked={draft.usesCrlf}
          reason={whyLocked}
          toggle={() => keys.setDraft({ ...draft, usesCrlf: !draft.usesCrlf })}
        />
      )}
      <Checkbox
        label="Use escapes such as \x00"
        isChecked={draft.isEscaped}
        reason={whyLocked ?? whyFixed}
        toggle={toggleEscapes}
      />
    </div>
  );
}

/** Says why the escapes of the name and the value cannot be switched, or returns null. */
function whyNoToggle(draft: KeyDraft): string | null {
  if (parseDraft(draft) === null) return draft.isEscaped ? ESCAPE_ADVICE : MARK_ADVICE;
  const name = toggleKeyEscapes({ ...draft, text: draft.name ?? "" });
  return name === null ? "This name cannot be written without escapes." : null;
}

/** Returns the change that the user must accept before saving, or null if there is none. */
function findConflict({ precondition, expectsLease }: KeyDraft, reading: Reading): string | null {
  const conflict = describeConflict(precondition, reading);
  if (!expectsLease || reading.current?.hasLease) return conflict;
  return conflict === null ? LEASE_LOST : `${conflict} ${LEASE_LOST}`;
}

function findDraftProblem(draft: KeyDraft, key: Base64, value: Base64 | null): string | null {
  if (draft.name === "") return "Enter the name of the key.";
  if (key === "" || value === null) return draft.isEscaped ? ESCAPE_ADVICE : MARK_ADVICE;
  const isTooLarge = atob(value).length > MAX_VALUE_BYTES;
  return isTooLarge ? `Use “raft kv put” for more than ${VALUE_LIMIT}.` : whyReserved(key);
}

function Name({ keys, draft }: Omit<EditorProps, "reading">): VNode {
  if (draft.name === null)
    return (
      <h2 tabIndex={0}>
        <KeyName bytes={keys.viewport.selected} />
      </h2>
    );
  const rename = (name: string) => {
    // The user may have agreed to replace the value of the previous name, but not of this one.
    const precondition = { ...draft.precondition, revision: 0 };
    keys.setDraft({ ...draft, name, precondition, expectsLease: false });
    keys.select(parseText({ ...draft, text: name }) ?? "");
  };
  return (
    <input
      aria-label="Name of the new key"
      placeholder="Name of the new key"
      {...VERBATIM_FIELD}
      readOnly={keys.status?.outcome === "pending"}
      value={draft.name}
      onPaste={refuseLineBreaks}
      onInput={(event) => rename(event.currentTarget.value)}
    />
  );
}

interface StoredProps extends EditorProps {
  readonly reading: Reading;
  readonly conflict: string | null;
  /** The bytes of the draft. */
  readonly value: Base64 | null;
  readonly onContinue: () => void;
}

/** Shows what the store has now. After a conflict, the user must accept that before saving. */
function Stored({ keys, draft, reading, conflict, value, onContinue }: StoredProps): VNode {
  const { current } = reading;
  const isSaved = current?.value === value && current.sizeBytes <= MAX_VALUE_BYTES;
  const effect = describeSave(reading);
  return (
    <div class="keys-stored" data-conflict={conflict !== null}>
      {conflict === null ? (
        <p>{keys.failure === null ? effect : "You can save when the store responds again."}</p>
      ) : (
        <div class="keys-bar">
          <p role="alert">
            <strong class="keys-warning">{conflict}</strong>
            <br />
            {isSaved ? "It has the same value as your draft." : "Your draft is still above."}
          </p>
          <Button
            label="Continue with my draft"
            hotkey="c"
            isDestructive
            reason={whyUnwritable(keys)}
            run={() => {
              const expectsLease = current?.hasLease === true;
              keys.setDraft({ ...draft, precondition: preconditionOf(reading), expectsLease });
              onContinue();
            }}
          />
        </div>
      )}
      {current !== null && <Value label="Stored value" version={current} />}
    </div>
  );
}
