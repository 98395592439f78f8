/** Shows the logs of all nodes side by side, with one row per node and one column per index. */

import type { RefObject, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { formatNumber } from "../../../base/text.ts";
import type { LogIndex, NodeId, Term } from "../../../base/types.ts";
import type { EntryLabel } from "../../../formats/trace/events.ts";
import { termAt } from "../../../teaching/trace/node-state.ts";
import type {
  ComparedEntry,
  NodeView,
  Replay,
  Scene,
  Step,
} from "../../../teaching/trace/steps.ts";
import { Icon, KeyButton, ShortcutButton } from "../shell/controls.tsx";
import { formatLabel, formatRole, formatShortLabel, termColor } from "./describe.ts";
import {
  absenceAt,
  type CellStatus,
  chooseColumns,
  type LogColumn,
  overwrittenTermAt,
  statusAt,
} from "./log-window.ts";
import { type Marks, type PictureSelection, selectable } from "./selection.ts";
import { type LogScroll, useLogScroll } from "./use-log-scroll.ts";

/** The width of the column that names the nodes, in rem. */
const NODE_COLUMN_REM = 3;
/** The most characters of a range of indexes that fit above a column. */
const MAX_HEADING_LENGTH = 9;

const NO_EARLIER_ENTRY = "No node lists an earlier entry.";

interface LogTableProps {
  readonly scene: Scene;
  readonly labelOf: Replay["labelOf"];
  /** The statuses that the legend explains. */
  readonly legend: readonly CellStatus[];
  /** The node to highlight, because it acts in the current step. */
  readonly actor?: NodeId | null;
  /** The entries to frame, because a vote compares them. */
  readonly compared?: readonly ComparedEntry[];
  readonly marks?: Marks | null;
  /** An index that must be visible. By default, the columns follow the end of the leader's log. */
  readonly focus?: LogIndex | null;
  /** The highest index that any scene will have, so that the columns keep their width. */
  readonly highestIndex?: LogIndex;
  /** True to fold internal entries. A replay does not, because its steps name them. */
  readonly foldsInternal?: boolean;
  /** The step that a replay shows. The live view has none. */
  readonly stepId?: Step["id"];
  readonly selection: PictureSelection;
  /** Called after every render with the columns that the user has scrolled to, or with none. */
  readonly onRender?: (scrolledColumns: readonly LogColumn[]) => void;
}

interface RowProps {
  readonly node: NodeView;
  readonly labelOf: Replay["labelOf"];
}

/** Shows as many columns as fit into the parent element, and a legend below them. */
export function LogTable(props: LogTableProps): VNode {
  const { scene, labelOf, actor = null, compared = [], focus = null, highestIndex = 0 } = props;
  const root = useRef<HTMLDivElement>(null);
  const widthRem = useWidthRem(root) - NODE_COLUMN_REM;
  const textLengthAt = (index: LogIndex) => {
    const states = scene.nodes.flatMap(({ state }) => state ?? []);
    const terms = states.flatMap((state) => termAt(state, index) ?? []);
    const texts = terms.map((term) => formatShortLabel(labelOf(index, term)));
    const absences = states.flatMap((state) => absenceAt(state, index, labelOf) ?? []);
    return Math.max(0, ...[...texts, ...absences].map((text) => text.length));
  };
  const indexes = chooseColumns(scene, { widthRem, highestIndex, focus, textLengthAt });
  const { foldsInternal = false, stepId } = props;
  const scroll = useLogScroll({ scene, labelOf, indexes, foldsInternal }, root, stepId);
  const { columns } = scroll;
  useEffect(() => props.onRender?.(scroll.isScrolled ? columns : []));
  const sizes = {
    "--rows": String(scene.nodes.length),
    "--node-column": `${NODE_COLUMN_REM}rem`,
  };
  return (
    <div class="logs" ref={root} style={sizes} tabIndex={-1} onWheel={scroll.handleWheel}>
      <div class="logs-area">
        <table aria-label="Logs">
          <thead>
            <tr>
              <IndexHeading scroll={scroll} />
              {columns.map((column) => (
                <Heading key={column.index} {...column} />
              ))}
            </tr>
          </thead>
          <tbody>
            {scene.nodes.map((node) => (
              <tr key={node.id} data-log={node.id} data-actor={node.id === actor}>
                <th scope="row">
                  <span
                    class="log-node"
                    data-role={formatRole(node)}
                    data-down={node.down !== null}
                    data-marked={props.marks?.nodes.includes(node.id)}
                  >
                    <span class="visually-hidden">Node </span>
                    {node.id}
                    <span class="visually-hidden">, {formatRole(node)}</span>
                    {node.isLastKnown && node.state !== null && (
                      <span class="log-last-known"> last known</span>
                    )}
                  </span>
                </th>
                <Cells
                  node={node}
                  labelOf={labelOf}
                  columns={columns}
                  selection={props.selection}
                  marks={props.marks ?? null}
                  comparedIndex={compared.find((entry) => entry.node === node.id)?.index}
                />
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {(scroll.hasEarlier || scroll.hasLater) && (
        <ShortcutButton
          shortcut={scroll.shortcuts.first}
          icon="jumpBack"
          class="log-first"
          disabledReason={scroll.hasEarlier ? null : NO_EARLIER_ENTRY}
        />
      )}
      <Legend statuses={props.legend} />
      {scroll.isScrolled && <KeyButton shortcut={scroll.shortcuts.follow} class="log-follow" />}
    </div>
  );
}

/** Names the row of indexes. If the logs do not fit, the buttons that scroll take its place. */
function IndexHeading({ scroll }: { readonly scroll: LogScroll }): VNode {
  const { hasEarlier, hasLater, shortcuts } = scroll;
  if (!hasEarlier && !hasLater) return <th scope="col">index</th>;
  return (
    <th scope="col">
      <span class="visually-hidden">index</span>
      <div class="log-scroll">
        <ShortcutButton
          shortcut={shortcuts.earlier}
          icon="back"
          disabledReason={hasEarlier ? null : NO_EARLIER_ENTRY}
        />
        <ShortcutButton
          shortcut={shortcuts.later}
          icon="forward"
          disabledReason={hasLater ? null : "No node has a later entry."}
        />
      </div>
    </th>
  );
}

function Heading({ index, foldedCount }: LogColumn): VNode {
  const last = index + Math.max(0, foldedCount - 1);
  const full = [...new Set([index, last])].map((each) => formatNumber(each)).join("–");
  const short = last > index ? `to ${formatColumnIndex(last)}` : formatColumnIndex(index);
  return (
    <th scope="col" title={full}>
      {full.length <= MAX_HEADING_LENGTH ? full : short}
    </th>
  );
}

/** Keeps only the last six digits of an index that is too wide, as it is after a restore. */
export function formatColumnIndex(index: LogIndex): string {
  const text = formatNumber(index);
  return index < 1e8 ? text : `…${text.slice(-"000,000".length)}`;
}

interface CellsProps extends RowProps {
  readonly columns: readonly LogColumn[];
  readonly comparedIndex: LogIndex | undefined;
  readonly marks: Marks | null;
  readonly selection: PictureSelection;
}

function Cells({ node, labelOf, columns, comparedIndex, marks, selection }: CellsProps): VNode {
  const summary = summarizeHiddenLog(node, columns[0]!.index);
  if (summary !== null) {
    return (
      <td colSpan={columns.length}>
        <div class="log-summary">{summary}</div>
      </td>
    );
  }
  const buttonAt = (index: LogIndex, foldedCount: number) => {
    const term = termAt(node.state!, index) ?? overwrittenTermAt(node, index);
    if (term === undefined) return null;
    const fold = foldedCount > 1 ? `, the first of ${foldedCount} internal entries` : "";
    const label = `Entry ${index} of node ${node.id}${fold}`;
    return (
      <div
        class="cell-button"
        title={fold === "" ? formatLabel(labelOf(index, term)) : label}
        {...selectable(selection, { kind: "entry", node: node.id, index }, label)}
      />
    );
  };
  return (
    <>
      {columns.map(({ index, foldedCount }) => (
        <td key={index} data-index={index}>
          <div class="cell" data-compared={index === comparedIndex}>
            <Cell {...{ node, labelOf, index, foldedCount }} />
          </div>
          {marks && <CellMark {...{ node, index, marks }} />}
          {buttonAt(index, foldedCount)}
        </td>
      ))}
    </>
  );
}

/** Frames a cell that a violation concerns. */
function CellMark(props: { node: NodeView; index: LogIndex; marks: Marks }): VNode | null {
  const { node, index, marks } = props;
  if (!marks.entries.some((cell) => cell.node === node.id && cell.index === index)) return null;
  const isWrong = marks.nodes.includes(node.id);
  const isEmpty = index > node.state!.lastIndex && overwrittenTermAt(node, index) === undefined;
  const label = isWrong ? `violation: ${marks.label}` : "the entry that the violation concerns";
  return (
    <div class="cell-mark" role="img" aria-label={label}>
      {isEmpty && <span>missing</span>}
    </div>
  );
}

/** Says where a log is if it ends before the first column. Returns null if the row has cells. */
function summarizeHiddenLog(node: NodeView, first: LogIndex): string | null {
  const { state } = node;
  if (state === null) return "The log is not known.";
  if (first === 1 || Math.max(state.lastIndex, node.overwritten?.lastIndex ?? 0) >= first) {
    return null;
  }
  if (state.lastIndex === 0) return "The log is empty.";
  const subject = node.isLastKnown ? "The recorded log" : "The log";
  return `← ${subject} ends at index ${formatNumber(state.lastIndex)}.`;
}

function Cell({ node, labelOf, index, foldedCount }: RowProps & LogColumn): VNode {
  const state = node.state!;
  const absence = absenceAt(state, index, labelOf);
  if (absence !== null) return <div class="no-entry">{absence}</div>;
  const term = termAt(state, index);
  const oldTerm = overwrittenTermAt(node, index);
  const entry = (entryTerm: Term, status: EntryProps["status"]) => (
    <Entry label={labelOf(index, entryTerm)} term={entryTerm} {...{ status, foldedCount }} />
  );
  if (term === undefined && oldTerm === undefined) {
    if (index > state.lastIndex) return <div class="no-entry" />;
    return (
      <div class="no-entry" title="This node lacks the entry, or it is too old to be listed.">
        older
      </div>
    );
  }
  return (
    <>
      {oldTerm !== undefined && oldTerm !== term && entry(oldTerm, "overwritten")}
      {term !== undefined && entry(term, statusAt(state, index))}
    </>
  );
}

interface EntryProps {
  /** Undefined if the entry's label is not known. */
  readonly label: EntryLabel | undefined;
  readonly term: Term;
  readonly status: CellStatus;
  readonly foldedCount: number;
}

function Entry({ label, term, status, foldedCount }: EntryProps): VNode {
  const folded = foldedCount > 0 ? `${formatNumber(foldedCount)} internal` : null;
  const isInternal = folded !== null || (label?.kind !== "entry" && !label?.text);
  return (
    <div class="entry" data-status={status} data-term-color={termColor(term)}>
      <span class="entry-text" data-is-internal={isInternal}>
        {folded ?? formatShortLabel(label)}
      </span>{" "}
      <span class="entry-term">
        <span>term</span> <b>{term}</b>
      </span>{" "}
      <span class="visually-hidden">{status}</span>
      {status === "committed" && <Icon name="check" />}
    </div>
  );
}

function Legend({ statuses }: { readonly statuses: readonly CellStatus[] }): VNode {
  return (
    <ul class="log-legend" aria-hidden="true">
      {statuses.map((status) => (
        <li key={status}>
          <span class="entry" data-status={status}>
            {status === "committed" && <Icon name="check" />}
          </span>
          {status}
        </li>
      ))}
    </ul>
  );
}

/** Returns the width of an element in rem, and renders again if it changes. */
function useWidthRem(element: RefObject<HTMLElement | null>): number {
  const [widthRem, setWidthRem] = useState(0);
  useLayoutEffect(() => {
    const target = element.current!;
    const measure = () => {
      const rem = Number.parseFloat(getComputedStyle(document.documentElement).fontSize);
      setWidthRem(target.clientWidth / rem);
    };
    measure();
    const observer = new ResizeObserver(measure);
    observer.observe(target);
    return () => observer.disconnect();
  }, [element]);
  return widthRem;
}
