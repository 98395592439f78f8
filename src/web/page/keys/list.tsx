/** Shows the search field and one page of keys. */

import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { formatNumber } from "../../../base/text.ts";
import { type KeyList, type KeyRow, PREVIEW_BYTES } from "../../portable/keys-api.ts";
import { showNotice } from "../shell/notice.tsx";
import { useShortcuts } from "../shell/shortcuts.ts";
import { Button, Checkbox, Preview, Tags, VERBATIM_FIELD } from "./controls.tsx";
import { preconditionOf, type Reading } from "./reading.ts";
import {
  ESCAPE_ADVICE,
  formatCountdown,
  formatKeyName,
  formatPrefix,
  parseText,
  toggleKeyEscapes,
} from "./text.ts";
import { type Keys, whyUnwritable } from "./use-keys.ts";

const FINISH_EDIT = "Save or discard your edit first.";
const NEEDS_ESCAPES = "This prefix cannot be written without escapes.";

/** Shows the list with its controls. `children` replace the list if the store cannot be read. */
export function KeyBrowser({ keys, children }: { keys: Keys; children: ComponentChildren }): VNode {
  const { search, reading, draft } = keys;
  const field = useRef<HTMLInputElement>(null);
  const body = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    body.current!.scrollTop = 0;
    // The row that had the focus has left with the previous page.
    if (document.activeElement === document.body) focusRow(0);
  }, [reading?.viewport.prefix, reading?.viewport.from]);
  const focusRow = (step: number) => {
    const rows = [...body.current!.querySelectorAll<HTMLElement>(".keys-row")];
    const at = rows.findIndex((row) => row === document.activeElement);
    (at < 0 ? rows.find(({ tabIndex }) => tabIndex === 0) : rows[at + step])?.focus();
  };
  // These are not shortcuts of the page, because elsewhere the arrows must scroll a long value.
  const handleKeyDown = (event: KeyboardEvent) => {
    const isSubmit = event.key === "Enter" && event.target === field.current;
    if (event.key === "Escape") field.current!.blur();
    if (!isSubmit && event.key !== "ArrowDown" && event.key !== "ArrowUp") return;
    if (keys.failure === null) event.preventDefault();
    focusRow(event.key === "ArrowUp" ? -1 : 1);
  };
  useShortcuts([
    { keys: ["/"], label: "Search by prefix", run: () => field.current!.focus() },
    { keys: ["l"], label: "Go to the list, then ↑, ↓ and Enter", run: () => focusRow(0) },
  ]);
  const prefix = parseText(search);
  const toggled = toggleKeyEscapes(search);
  const parent = search.text.slice(0, search.text.slice(0, -1).lastIndexOf("/") + 1);
  const create = () => {
    const precondition = { ...preconditionOf(reading!), revision: 0 };
    const empty = { text: "", usesCrlf: false, expectsLease: false };
    keys.setDraft({ ...search, ...empty, name: search.text, precondition });
    keys.select(prefix ?? "");
  };

  let content = children;
  if (keys.failure === null) {
    if (prefix === null) content = <p class="placeholder">{ESCAPE_ADVICE}</p>;
    else if (reading === null) content = <p class="placeholder">Reading the store…</p>;
    else content = <Rows keys={keys} reading={reading} />;
  }
  return (
    <section class="panel keys-list" aria-label="Keys" onKeyDown={handleKeyDown}>
      <div class="keys-bar">
        <input
          ref={field}
          aria-label="Search by prefix"
          placeholder="Search by prefix"
          title="Search by prefix (/)"
          {...VERBATIM_FIELD}
          value={search.text}
          onInput={(event) => keys.browse({ ...search, text: event.currentTarget.value })}
        />
        <Checkbox
          label="Escapes"
          isChecked={search.isEscaped}
          reason={toggled === null ? NEEDS_ESCAPES : null}
          toggle={() => keys.browse(toggled!, keys.pageStarts)}
        />
        <Button
          label="Up"
          hotkey="u"
          reason={search.text === "" ? "The list already has all keys." : null}
          run={() => keys.browse({ ...search, text: parent })}
        />
        <Button
          label="New key"
          hotkey="n"
          reason={draft === null ? whyUnwritable(keys) : FINISH_EDIT}
          run={create}
        />
      </div>
      <div ref={body} class="keys-rows">
        {content}
      </div>
      <Pager keys={keys} />
    </section>
  );
}

function Rows({ keys, reading }: { keys: Keys; reading: Reading }): VNode {
  const { rows, total } = reading.list;
  if (rows.length === 0) {
    let text = "The store is empty. Press N to create the first key.";
    if (total > 0) text = "The keys of this page have been deleted.";
    else if (reading.viewport.prefix !== "") text = "No key starts with this prefix.";
    return <p class="placeholder">{text}</p>;
  }
  const selectedAt = rows.findIndex((row) => "key" in row && row.key === keys.viewport.selected);
  const isLocked = keys.draft !== null || keys.status?.outcome === "pending";
  // The names leave out the folder that is in the search field, so that their ends fit.
  const folderBytes = atob(reading.viewport.prefix).lastIndexOf("/") + 1;
  return (
    <ul>
      {rows.map((row, at) => {
        const isKey = "key" in row;
        const bytes = isKey ? row.key : row.prefix;
        const name = formatKeyName(btoa(atob(bytes).slice(folderBytes)) || bytes, PREVIEW_BYTES);
        const open = () => {
          if (!isKey) keys.browse(formatPrefix(bytes));
          else if (!isLocked) keys.select(bytes);
          else showNotice(keys.draft === null ? whyUnwritable(keys)! : FINISH_EDIT);
        };
        return (
          <li key={bytes}>
            <button
              type="button"
              class="keys-row"
              title={isKey && keys.draft !== null ? FINISH_EDIT : name.text}
              tabIndex={at === Math.max(0, selectedAt) ? 0 : -1}
              aria-current={at === selectedAt}
              aria-disabled={isKey && isLocked}
              data-folder={!isKey}
              data-changed={isKey && row.revision > reading.previousRevision}
              onClick={open}
            >
              <span class="keys-name">
                <code>{name.text}</code>
                <Tags line={name} />
                {isKey && row.lockRole && <span class="keys-tag">{row.lockRole}</span>}
              </span>{" "}
              {isKey ? (
                <RowSummary row={row} reading={reading} />
              ) : (
                <span>{formatNumber(row.count)} keys ›</span>
              )}
            </button>
          </li>
        );
      })}
    </ul>
  );
}

function RowSummary({ row, reading }: { row: KeyRow; reading: Reading }): VNode {
  const preview = reading.previews.get(row.key);
  const isCurrent = preview !== undefined && preview.revision >= row.revision;
  return (
    <>
      {isCurrent ? <Preview version={preview} /> : <code class="muted">…</code>}{" "}
      {row.lease && <span class="keys-lease">{formatCountdown(row.lease.remainingMs)} left</span>}
    </>
  );
}

function Pager({ keys }: { keys: Keys }): VNode {
  const { search, pageStarts, reading, viewport, failure, isStale } = keys;
  const isCurrent =
    reading?.viewport.prefix === viewport.prefix && reading.viewport.from === viewport.from;
  const next = isCurrent && failure === null ? reading.list.next : undefined;
  const whyNoNext = next === null ? "This is the last page." : "This page has not been read.";
  return (
    <div class="keys-bar">
      <p class={isStale ? "keys-warning" : "muted"}>
        {reading !== null &&
          failure === null &&
          (isStale ? "Not current. Still reading…" : formatPosition(reading.list))}
      </p>
      <Button
        label="Previous"
        hotkey="ArrowLeft"
        reason={pageStarts.length === 0 ? "This is the first page." : null}
        run={() => keys.browse(search, pageStarts.slice(0, -1))}
      />
      <Button
        label="Next"
        hotkey="ArrowRight"
        reason={next ? null : whyNoNext}
        run={() => keys.browse(search, [...pageStarts, next!])}
      />
    </div>
  );
}

function formatPosition({ rows, offset, total }: KeyList): string {
  const count = rows.reduce((sum, row) => sum + ("count" in row ? row.count : 1), 0);
  const all = `${formatNumber(total)} ${total === 1 ? "key" : "keys"}`;
  if (count === 0 || count === total) return all;
  return `${formatNumber(offset + 1)} to ${formatNumber(offset + count)} of ${all}`;
}
