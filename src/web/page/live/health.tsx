/** Shows the verdict on the cluster, and its problems with their remedies. */

import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { printable } from "../../../base/text.ts";
import type { MessageLines } from "../../portable/api.ts";
import type { HealthVerdict } from "./verdict.ts";

/** The time for which a copy button confirms that it has copied. */
const COPIED_MS = 2_000;

/** The outline and the symbol of each tone's icon, as SVG paths in a square of 24 units. */
const ICONS: Record<HealthVerdict["tone"], readonly [outline: string, symbol: string]> = {
  good: ["M12 1a11 11 0 1 0 0 22a11 11 0 1 0 0-22", "M7 12.5l3.5 3.5l6.5-7.5"],
  warning: ["M12 1L24 22H0z", "M12 9v5m0 4v.01"],
  bad: ["M7.5 1h9L23 7.5v9L16.5 23h-9L1 16.5v-9z", "M8 8l8 8m0-8l-8 8"],
  neutral: ["M2 2h20v20H2z", "M9 7.5v9m6-9v9"],
};

/** Shows the verdict as an icon, a title and one line of detail. */
export function VerdictBanner(props: {
  readonly verdict: HealthVerdict;
  readonly children?: ComponentChildren;
}) {
  const { verdict } = props;
  const [outline, symbol] = ICONS[verdict.tone];
  return (
    <section class="live-verdict" data-tone={verdict.tone} aria-label="Health">
      <svg viewBox="0 0 24 24" aria-hidden="true">
        <path d={outline} />
        <path d={symbol} class="live-verdict-symbol" />
      </svg>
      {/* Only the title is announced, because the detail can change with every update. */}
      <strong role="status">{verdict.title}</strong>
      <p>
        {printable(verdict.detail)} <span>{printable(verdict.footnote)}</span>
      </p>
      {props.children}
    </section>
  );
}

/** Lists the problems with their remedies, after any `children` that are a {@link Problem}. */
export function Remedies(props: {
  readonly problems: readonly MessageLines[];
  readonly children?: ComponentChildren;
}) {
  return (
    <section class="panel live-remedies" aria-label="Problems and remedies" tabIndex={0}>
      {props.children}
      {props.problems.map((lines, position) => (
        <Problem key={position} lines={lines} />
      ))}
    </section>
  );
}

/** Shows one problem, with any `children` after its first line. Each command can be copied. */
export function Problem(props: {
  readonly lines: MessageLines;
  readonly children?: ComponentChildren;
}) {
  const [first, ...rest] = props.lines.map(({ text, isCommand }, line) =>
    isCommand ? <Command key={text} text={text} /> : <p key={line}>{printable(text)}</p>,
  );
  return (
    <div class="live-problem">
      {first}
      {props.children}
      {rest}
    </div>
  );
}

/** Shows a command whose lines break only between words, and not at the hyphens of an option. */
function CommandText({ command }: { readonly command: string }) {
  const words = command.split(" ");
  return (
    <code class="command-text">
      {words.flatMap((word, at) => [at === 0 ? "" : " ", <span key={at}>{word}</span>])}
    </code>
  );
}

function Command({ text }: { readonly text: string }) {
  const [label, setLabel] = useState<"Copy" | "Copied" | "Failed">("Copy");
  useEffect(() => {
    const timer = setTimeout(() => setLabel("Copy"), COPIED_MS);
    return () => clearTimeout(timer);
  }, [label]);

  // The clipboard receives exactly what the user sees, so that it has no hidden line break.
  const command = printable(text);
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(command);
      setLabel("Copied");
    } catch {
      setLabel("Failed");
    }
  };
  return (
    <div class="live-command">
      <CommandText command={command} />
      {/* Behind a proxy without HTTPS, the browser offers no clipboard. */}
      {isSecureContext && (
        <button type="button" aria-label={`${label}: ${command}`} onClick={() => void copy()}>
          {label}
        </button>
      )}
    </div>
  );
}
