/** Provides the button and the display of a value that the parts of the Keys view share. */

import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { formatNumber } from "../../../base/text.ts";
import { type KeyVersion, MAX_VALUE_BYTES } from "../../portable/keys-api.ts";
import { KeyButton } from "../shell/controls.tsx";
import { unlessDisabled } from "../shell/notice.tsx";
import { useShortcuts } from "../shell/shortcuts.ts";
import { formatValue } from "./text.ts";

/** The limit on the values that the page shows and edits, for messages. */
export const VALUE_LIMIT = `${MAX_VALUE_BYTES >> 10} KiB`;

/** The number of bytes of a key that a heading shows. */
export const MAX_HEADING_BYTES = 1_000;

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

/** Shows one version of a value as text, below a line with its numbers. */
export function Value({ label, version }: { label: string; version: KeyVersion }): VNode {
  const { value, sizeBytes } = version;
  const isCut = sizeBytes > MAX_VALUE_BYTES;
  const { text, isEscaped } = useMemo(() => formatValue(value, isCut), [value, isCut]);
  return (
    <div class="keys-value">
      <p class="muted">
        <strong>{label}:</strong> version {version.version}, revision {version.revision},{" "}
        {formatNumber(sizeBytes)} {sizeBytes === 1 ? "byte" : "bytes"}
        {isEscaped && ", shown with escapes"}
        {isCut && `, cut after ${VALUE_LIMIT}`}
      </p>
      <pre role="group" aria-label={label} tabIndex={0}>
        {text}
      </pre>
    </div>
  );
}
