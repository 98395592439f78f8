/** Draws the frame around every view: the header, the theme and the help. */

import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { formatEntryText } from "../../../teaching/trace/entry-text.ts";
import { Icon, ShortcutButton } from "./controls.tsx";
import { ignoreStrayClicks } from "./double-click.ts";
import { Help } from "./help.tsx";
import { Notice } from "./notice.tsx";
import { useMediaQuery, useStoredSetting } from "./settings.ts";
import { handleKeyDown, useShortcuts } from "./shortcuts.ts";
import { watchTyping } from "./typing.ts";

/** One of the views of a running cluster. */
export type View = "live" | "keys" | "replay";

interface AppProps {
  /** The name of the cluster or scenario. */
  readonly title: string;
  /** The current view and the function that changes it. A simulation has only the replay. */
  readonly views?: { readonly current: View; readonly onChange: (view: View) => void };
  /** Short content for the header, after the title. */
  readonly status?: ComponentChildren;
  /** An explanation of the view, for the top of the help. */
  readonly instructions?: ComponentChildren;
  /** The view. It gets the rest of the window, and the page scrolls if the view needs more. */
  readonly children: ComponentChildren;
}

/** Shows a view below the header, and passes key presses to the shortcuts. */
export function App({ title, views, status, instructions, children }: AppProps): VNode {
  const [isHelpOpen, setHelpOpen] = useState(false);
  const [characterKeys, setCharacterKeys] = useStoredSetting("characterKeys");
  const allowsCharacters = characterKeys !== "off";
  const isSimulation = views === undefined;
  const visibleTitle = formatEntryText(title, Infinity);

  useLayoutEffect(() => {
    document.title = `${visibleTitle} - raft`;
  }, [visibleTitle]);
  useLayoutEffect(() => {
    const listener = (event: KeyboardEvent) => handleKeyDown(event, allowsCharacters, isSimulation);
    document.addEventListener("keydown", listener);
    return () => document.removeEventListener("keydown", listener);
  }, [allowsCharacters, isSimulation]);
  useLayoutEffect(ignoreStrayClicks, []);
  useLayoutEffect(watchTyping, []);

  const theme = { keys: ["d"], label: "Dark or light theme", run: useThemeSwitch() };
  const fullScreen = { keys: ["f"], label: "Full screen", run: toggleFullScreen };
  const help = { keys: ["?"], label: "Help", run: () => setHelpOpen(true) };
  useShortcuts([theme, fullScreen, help]);

  return (
    <div class="app">
      <header class="app-header">
        <div class="brand">
          <Icon name="cluster" />
          <span>raft</span>
        </div>
        <h1>{visibleTitle}</h1>
        <div class="app-status">{status}</div>
        {views && <ViewSwitch {...views} />}
        <div class="app-tools">
          <ShortcutButton shortcut={theme} icon="theme" class="quiet" />
          <ShortcutButton shortcut={fullScreen} icon="fullScreen" class="quiet full-screen" />
          <ShortcutButton shortcut={help} icon="help" class="quiet" />
        </div>
      </header>
      <main>{children}</main>
      <Notice />
      {isHelpOpen && (
        <Help
          allowsCharacters={allowsCharacters}
          onAllowCharacters={(allows) => setCharacterKeys(allows ? "on" : "off")}
          onClose={() => setHelpOpen(false)}
        >
          {instructions}
        </Help>
      )}
    </div>
  );
}

function ViewSwitch({ current, onChange }: NonNullable<AppProps["views"]>): VNode {
  const other = current === "live" ? "replay" : "live";
  useShortcuts([
    { keys: ["v"], label: "Live view or replay", run: () => onChange(other) },
    { keys: ["k"], label: "Keys of the store", run: () => onChange("keys") },
  ]);
  const button = (view: View, label: string, key = "V") => (
    <button
      type="button"
      title={`${label} (${key})`}
      aria-pressed={view === current}
      onClick={() => onChange(view)}
    >
      {label}
    </button>
  );
  return (
    <div class="view-switch" role="group" aria-label="View">
      {button("live", "Live")}
      {button("keys", "Keys", "K")}
      {button("replay", "Replay")}
    </div>
  );
}

/**
 * Applies the theme and returns a function that switches it. After a switch back to the system's
 * theme, the page follows the system again.
 */
function useThemeSwitch(): () => void {
  const system = useMediaQuery("(prefers-color-scheme: dark)") ? "dark" : "light";
  const [chosen, choose] = useStoredSetting("theme");
  const theme = chosen === "dark" || chosen === "light" ? chosen : system;
  useLayoutEffect(() => {
    document.documentElement.dataset["theme"] = theme;
  }, [theme]);
  const other = theme === "dark" ? "light" : "dark";
  return () => choose(other === system ? "system" : other);
}

function toggleFullScreen(): void {
  if (!document.fullscreenEnabled) return;
  if (document.fullscreenElement === null) void document.documentElement.requestFullscreen();
  else void document.exitFullscreen();
}
