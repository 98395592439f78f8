/** Provides the icons, buttons and dialog that all views use. */

import type { ComponentChildren, VNode } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { unlessDisabled } from "./notice.tsx";
import { formatKey, type Shortcut } from "./shortcuts.ts";

/** The outline of each icon, on a grid of 24 by 24. */
const ICONS = {
  back: "M15 5l-7 7 7 7",
  forward: "M9 5l7 7-7 7",
  jumpBack: "M11 6l-6 6 6 6M19 6l-6 6 6 6",
  jumpForward: "M5 6l6 6-6 6M13 6l6 6-6 6",
  play: "M7 4.5v15l12-7.5z",
  pause: "M8 5v14M16 5v14",
  check: "M4 13l5 5L20 6",
  close: "M6 6l12 12M18 6L6 18",
  switchOn: "M8 6h8a6 6 0 0 1 0 12H8A6 6 0 0 1 8 6M16 10a2 2 0 1 0 0 4 2 2 0 0 0 0-4",
  switchOff: "M8 6h8a6 6 0 0 1 0 12H8A6 6 0 0 1 8 6M8 10a2 2 0 1 0 0 4 2 2 0 0 0 0-4",
  pointer: "M5 3l14 9-6.5 1.5L9 20z",
  theme: "M20 14.5A8.5 8.5 0 1 1 9.5 4a7 7 0 0 0 10.5 10.5z",
  fullScreen: "M4 9V4h5M15 4h5v5M20 15v5h-5M9 20H4v-5",
  help: "M12 2a10 10 0 1 0 0 20 10 10 0 0 0 0-20M9.2 9.5a2.8 2.8 0 1 1 4.2 2.4c-.9.5-1.4 1-1.4 1.8M12 17.2v.1",
  cluster:
    "M12 2.5a3 3 0 1 0 0 6 3 3 0 0 0 0-6M5 15a3 3 0 1 0 0 6 3 3 0 0 0 0-6M19 15a3 3 0 1 0 0 6 3 3 0 0 0 0-6M10.5 8.5l-4 6.5M13.5 8.5l4 6.5M8 18h8",
};

/** Draws a decorative icon in the color and size of the surrounding text. */
export function Icon({ name }: { readonly name: keyof typeof ICONS }): VNode {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={ICONS[name]} />
    </svg>
  );
}

interface ShortcutButtonProps {
  /** The action. The caller enables its keys with `useShortcuts`. */
  readonly shortcut: Shortcut;
  /** The icon to show in place of the shortcut's label. */
  readonly icon?: keyof typeof ICONS;
  readonly class?: string;
  /** Why the action cannot work now. The button then keeps the focus, and says this if pressed. */
  readonly disabledReason?: string | null;
}

/** Shows a button that runs a shortcut and names its keys in a tooltip. */
export function ShortcutButton(props: ShortcutButtonProps): VNode {
  const { shortcut, icon, disabledReason = null } = props;
  return (
    <button
      type="button"
      class={props.class}
      title={`${shortcut.label} (${shortcut.keys.map(formatKey).join(" or ")})`}
      aria-label={icon === undefined ? undefined : shortcut.label}
      aria-keyshortcuts={shortcut.keys.map((key) => (key === " " ? "Space" : key)).join(" ")}
      aria-disabled={disabledReason !== null}
      onClick={unlessDisabled(disabledReason, () => shortcut.run())}
    >
      {icon === undefined ? shortcut.label : <Icon name={icon} />}
    </button>
  );
}

/** Shows a button with the label and the key of a shortcut. */
export function KeyButton(props: {
  readonly shortcut: Shortcut;
  readonly class?: string;
  /** Why the action cannot work now. The shortcut still runs, so that it can say that. */
  readonly disabledReason?: string | null;
}): VNode {
  const { keys, label, isDestructive, run } = props.shortcut;
  return (
    <button
      type="button"
      class={props.class}
      aria-keyshortcuts={keys.join(" ")}
      aria-disabled={typeof props.disabledReason === "string"}
      data-destructive={isDestructive}
      title={props.disabledReason ?? undefined}
      onClick={() => run()}
    >
      {label} <kbd aria-hidden="true">{formatKey(keys[0]!)}</kbd>
    </button>
  );
}

interface DialogProps {
  readonly title: string;
  readonly class?: string;
  /** Called when the user has closed the dialog. The caller must then stop rendering it. */
  readonly onClose: () => void;
  /** Handles the dialog's own keys. The shortcuts of the page are off while it is open. */
  readonly onKeyDown?: (event: KeyboardEvent) => void;
  readonly children: ComponentChildren;
}

/** Shows a modal dialog while it is mounted, and then returns the focus to where it was. */
export function Dialog(props: DialogProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  useLayoutEffect(() => {
    const element = dialog.current!;
    element.showModal();
    return () => element.close();
  }, []);
  // The browser also reports the closing above, but later, when another dialog may be open.
  const handleClose = () => {
    if (dialog.current !== null) props.onClose();
  };
  return (
    <dialog
      ref={dialog}
      class={props.class}
      aria-labelledby={titleId}
      onClose={handleClose}
      onKeyDown={props.onKeyDown}
    >
      <div class="dialog-title">
        <h2 id={titleId}>{props.title}</h2>
        <button
          type="button"
          class="quiet"
          title="Close (Escape)"
          aria-label="Close"
          onClick={props.onClose}
        >
          <Icon name="close" />
        </button>
      </div>
      {props.children}
    </dialog>
  );
}
