/** Shows the editor's text field, and keeps the line ends that the browser would turn into LF. */

import type { VNode } from "preact";
import { useRef } from "preact/hooks";
import { showNotice } from "../shell/notice.tsx";
import { VERBATIM_FIELD } from "./controls.tsx";
import { isConvertedByDrop, preparePaste } from "./draft-text.ts";
import type { ValueText } from "./text.ts";

interface DraftFieldProps {
  readonly draft: ValueText;
  readonly isReadOnly: boolean;
  readonly onChange: (change: Pick<ValueText, "text" | "usesCrlf">) => void;
}

/** Shows the text field for a value. */
export function DraftField({ draft, isReadOnly, onChange }: DraftFieldProps): VNode {
  // A paste decides the line ends before the input event that delivers its text.
  const usesCrlf = useRef(false);
  usesCrlf.current = draft.usesCrlf;
  const reportConversion = () =>
    showNotice(
      `The inserted lines now end with ${draft.usesCrlf ? "CRLF" : "LF"}, as in the draft.`,
    );
  const handlePaste = (event: ClipboardEvent) => {
    if (isReadOnly) return;
    const pasted = event.clipboardData?.getData("text/plain") ?? "";
    const paste = preparePaste(draft, pasted);
    usesCrlf.current = paste.usesCrlf;
    if (paste.isConverted) reportConversion();
    if (paste.text === pasted.replaceAll("\r\n", "\n")) return;
    event.preventDefault();
    // Unlike `setRangeText`, this command can be undone.
    document.execCommand("insertText", false, paste.text);
  };
  const handleDrop = (event: DragEvent) => {
    const dropped = event.dataTransfer?.getData("text/plain") ?? "";
    if (!isReadOnly && isConvertedByDrop(draft, dropped)) reportConversion();
  };
  return (
    <textarea
      aria-label="Your draft"
      placeholder="Value"
      {...VERBATIM_FIELD}
      readOnly={isReadOnly}
      value={draft.text}
      onPaste={handlePaste}
      onDrop={handleDrop}
      onInput={(event) => onChange({ text: event.currentTarget.value, usesCrlf: usesCrlf.current })}
    />
  );
}
