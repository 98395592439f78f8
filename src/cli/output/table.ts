/**
 * Formats tables that fit the terminal. If a table is too wide, optional columns are omitted and
 * the last column is truncated. Performs no I/O.
 */

import { stripVTControlCharacters, styleText } from "node:util";
import { truncateToWidth } from "../../diagnostics/terminal-width.ts";
import { terminalColumns } from "./terminal.ts";
import { printable } from "../../base/text.ts";

/** The default maximum width of a table, in terminal columns. */
export const MAX_TABLE_WIDTH = 100;
const GAP = "  ";
/** The last column of a table is never truncated to less than this width. */
const MIN_LAST_COLUMN_WIDTH = 8;
/**
 * On a narrow terminal, optional columns are omitted until the last column has this width or fits
 * completely.
 */
const PREFERRED_LAST_COLUMN_WIDTH = 16;

/**
 * The color of a table cell. Colors appear only if standard output is a terminal, so they must not
 * carry information that the text lacks.
 */
type Color = "red" | "green" | "yellow";

/** The definition of one table column, for rows of type `Row`. */
export interface Column<Row> {
  readonly title: string;
  readonly align: "left" | "right";
  /** Returns the text of this column for a row. */
  readonly cell: (row: Row) => string;
  /** Returns the color of this column for a row, or null for the default color. */
  readonly color?: (row: Row) => Color | null;
  /**
   * The order in which columns are omitted on a narrow terminal, starting with 1. A column without
   * this field is always shown.
   */
  readonly dropOrder?: number;
}

/** Creates a left-aligned table column, for text. */
export function left<Row>(
  title: string,
  cell: Column<Row>["cell"],
  options: Pick<Column<Row>, "color" | "dropOrder"> = {},
): Column<Row> {
  return { title, align: "left", cell, ...options };
}

/** Creates a right-aligned table column, for numbers. */
export function right<Row>(...column: Parameters<typeof left<Row>>): Column<Row> {
  return { ...left(...column), align: "right" };
}

/**
 * Formats a header line and one line per row, without trailing spaces or a final newline.
 *
 * @param terminalWidth - The width of the terminal, or Infinity if the output is not a terminal.
 * @param maxWidth - The maximum width of the table on a wider terminal.
 */
export function formatTable<Row>(
  allColumns: readonly Column<Row>[],
  rows: readonly Row[],
  terminalWidth = terminalColumns(),
  maxWidth = MAX_TABLE_WIDTH,
): string {
  const columns =
    terminalWidth < maxWidth ? selectFittingColumns(allColumns, rows, terminalWidth) : allColumns;
  const cells = rows.map((row) => columns.map((column) => printable(column.cell(row))));
  const widths = columns.map((column) => widthOf(column, rows));
  // Only the last column is truncated to fit. The others keep the width of their title or widest
  // cell.
  const before = widthBeforeLastColumn(widths);
  const maxLastWidth = Math.max(MIN_LAST_COLUMN_WIDTH, Math.min(maxWidth, terminalWidth) - before);
  widths[widths.length - 1] = Math.min(widths.at(-1) ?? 0, maxLastWidth);
  const line = (texts: readonly string[], style: (text: string, index: number) => string): string =>
    texts
      .map((text, index) => {
        const width = widths[index] ?? 0;
        const truncated = truncateToWidth(
          text,
          index === texts.length - 1 ? width : MAX_TABLE_WIDTH,
        );
        const padding = " ".repeat(Math.max(0, width - Bun.stringWidth(truncated)));
        return columns[index]?.align === "right"
          ? padding + style(truncated, index)
          : style(truncated, index) + padding;
      })
      .join(GAP)
      .trimEnd();
  const header = line(
    columns.map((column) => column.title),
    (text) => styleText("bold", text),
  );
  const body = rows.map((row, rowIndex) =>
    line(cells[rowIndex] ?? [], (text, index) => {
      const color = columns[index]?.color?.(row) ?? null;
      return color === null ? text : styleText(color, text);
    }),
  );
  return [header, ...body].join("\n");
}

/** Formats a table without bold text or colors, for use inside text that will be escaped. */
export function formatPlainTable<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
): string {
  return stripVTControlCharacters(formatTable(columns, rows));
}

/** Returns the columns that fit the terminal, after omitting optional columns in `dropOrder`. */
function selectFittingColumns<Row>(
  allColumns: readonly Column<Row>[],
  rows: readonly Row[],
  terminalWidth: number,
): readonly Column<Row>[] {
  let selected = allColumns;
  for (const next of allColumns
    .filter(({ dropOrder }) => dropOrder !== undefined)
    .toSorted((a, b) => (a.dropOrder ?? 0) - (b.dropOrder ?? 0))) {
    const widths = selected.map((column) => widthOf(column, rows));
    const last = Math.min(widths.at(-1) ?? 0, PREFERRED_LAST_COLUMN_WIDTH);
    if (widthBeforeLastColumn(widths) + last <= terminalWidth) break;
    selected = selected.filter((column) => column !== next);
  }
  return selected;
}

function widthOf<Row>({ title, cell }: Column<Row>, rows: readonly Row[]): number {
  return Math.max(title.length, ...rows.map((row) => Bun.stringWidth(printable(cell(row)))));
}

/** Returns the total width of all columns except the last, including the gaps between columns. */
function widthBeforeLastColumn(widths: readonly number[]): number {
  return widths.slice(0, -1).reduce((sum, width) => sum + width + GAP.length, 0);
}
