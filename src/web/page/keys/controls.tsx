/** Provides the controls of the Keys view, and its display of a key and of a value. */

import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { formatNumber } from "../../../base/text.ts";
import { type Base64, type KeyVersion, MAX_VALUE_BYTES } from "../../portable/keys-api.ts";
import { KeyButton } from "../shell/controls.tsx";
import { showNotice, unlessDisabled } from "../shell/notice.tsx";
import { useShortcuts } from "../shell/shortcuts.ts";
import {
  type FieldText,
  formatKeyName,
  formatLines,
  formatPreview,
  revealInvisible,
} from "./text.ts";

/** The limit on the values that the page shows and edits, for messages. */
export const VALUE_LIMIT = `${MAX_VALUE_BYTES >> 10} KiB`;

/** The attributes that keep a browser or a phone from changing a typed key or value. */
export const VERBATIM_FIELD = {
  autocomplete: "off",
  autoCapitalize: "off",
  autoCorrect: "off",
  spellcheck: false,
} as const;

/** The number of bytes of a key that a heading shows. */
const MAX_HEADING_BYTES = 1_000;

interface ButtonProps {
  readonly label: string;
  /** The keyboard shortcut, which works while the button is shown. */
  readonly hotkey: string;
  /** The reason why the button cannot work now, or null. */
  readonly reason: string | null;
  readonly class?: string;
  /** True if the action cannot be undone, so that a typed text must not trigger it. */
  readonly isDestructive?: boolean;
  readonly run: () => void;
}

/** Shows a button and enables its shortcut. */
export function Button(props: ButtonProps): VNode {
  const { label, hotkey, reason, isDestructive = false } = props;
  const shortcut = { keys: [hotkey], label, isDestructive, run: unlessDisabled(reason, props.run) };
  useShortcuts([shortcut]);
  return <KeyButton shortcut={shortcut} class={props.class ?? ""} disabledReason={reason} />;
}

interface CheckboxProps {
  readonly label: string;
  readonly isChecked: boolean;
  /** The reason why the box cannot change now, or null. */
  readonly reason: string | null;
  readonly toggle: () => void;
}

/** Shows a checkbox that says why if it cannot change. */
export function Checkbox({ label, isChecked, reason, toggle }: CheckboxProps): VNode {
  return (
    <label title={reason ?? undefined}>
      <input
        type="checkbox"
        checked={isChecked}
        aria-disabled={reason !== null}
        onClick={(event) => {
          if (reason === null) return;
          event.preventDefault();
          showNotice(reason);
        }}
        onChange={toggle}
      />
      {label}
    </label>
  );
}

/** Marks a name or a preview that could be mistaken for one with other bytes. */
export function Tags({ line }: { line: FieldText }): VNode {
  return (
    <>
      {line.isEscaped && <span class="keys-tag">escaped</span>}
      {revealInvisible(line) !== null && <span class="keys-tag">invisible characters</span>}
      {/^\s/.test(line.text) && <span class="keys-tag">leading space</span>}
      {/\S\s+$/.test(line.text) && <span class="keys-tag">trailing space</span>}
    </>
  );
}

/** Shows the name of a key. If it has invisible characters, a second line spells them out. */
export function KeyName({ bytes }: { bytes: Base64 }): VNode {
  const name = formatKeyName(bytes, MAX_HEADING_BYTES);
  const revealed = revealInvisible(name);
  return (
    <>
      <bdi dir="ltr">{name.text}</bdi>
      <Tags line={name} />
      {revealed !== null && <small class="keys-revealed">{revealed}</small>}
    </>
  );
}

/** Shows the beginning of a value on one line, with its tags. */
export function Preview({ version }: { version: KeyVersion }): VNode {
  const line = formatPreview(version);
  return (
    <span class="keys-preview">
      <code>{line.text}</code>
      <Tags line={line} />
    </span>
  );
}

/** Shows one version of a value as text, below a line with its numbers. */
export function Value({ label, version }: { label: string; version: KeyVersion }): VNode {
  const { value, sizeBytes } = version;
  const isCut = sizeBytes > MAX_VALUE_BYTES;
  const field = useMemo(() => formatLines(value, isCut), [value, isCut]);
  const revealed = useMemo(() => revealInvisible(field), [field]);
  const [reveals, setReveals] = useState(false);
  const { text, isEscaped } =
    reveals && revealed !== null ? { text: revealed, isEscaped: true } : field;
  return (
    <div class="keys-value">
      <p class="muted">
        <strong>{label}:</strong> version {version.version}, revision {version.revision},{" "}
        {formatNumber(sizeBytes)} {sizeBytes === 1 ? "byte" : "bytes"}
        {field.usesCrlf && ", CRLF line ends"}
        {isEscaped && ", shown with escapes"}
        {isCut && `, cut after ${VALUE_LIMIT}`}
        {revealed !== null && (
          <label>
            <input type="checkbox" checked={reveals} onChange={() => setReveals(!reveals)} />
            Show its invisible characters
          </label>
        )}
      </p>
      <pre role="group" aria-label={label} tabIndex={0}>
        {text}
      </pre>
    </div>
  );
}
