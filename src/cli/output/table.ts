/**
 * Formats tables that fit the terminal. If a table is too wide, optional columns are omitted and
 * the last column is truncated. Performs no I/O.
 */

import { styleText } from "node:util";
import { cutText } from "../../diagnostics/format.ts";
import { terminalColumns } from "./terminal.ts";

/** The default maximum width of a table, in terminal columns. */
export const TABLE_COLUMNS_MAX = 100;
const GAP = "  ";
/** The last column of a table is never truncated to less than this width. */
const LAST_COLUMN_MIN = 8;
/**
 * On a narrow terminal, optional columns are omitted until the last column has this width or fits
 * completely.
 */
const LAST_COLUMN_WANTED = 16;

/**
 * The color of a table cell. Colors appear only if standard output is a terminal, so they must not
 * carry information that the text lacks.
 */
type Colour = "red" | "green" | "yellow";

/** The definition of one table column, for rows of type `Row`. */
export interface Column<Row> {
  readonly title: string;
  readonly align: "left" | "right";
  /** Returns the text of this column for a row. */
  readonly cell: (row: Row) => string;
  /** Returns the color of this column for a row, or null for the default color. */
  readonly colour?: (row: Row) => Colour | null;
  /**
   * The order in which columns are omitted on a narrow terminal, starting with 1. A column without
   * this field is always shown.
   */
  readonly givesWay?: number;
}

/** Creates a left-aligned table column, for text. */
export function left<Row>(
  title: string,
  cell: Column<Row>["cell"],
  more: Pick<Column<Row>, "colour" | "givesWay"> = {},
): Column<Row> {
  return { title, align: "left", cell, ...more };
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
export function renderTable<Row>(
  all: readonly Column<Row>[],
  rows: readonly Row[],
  columnsMax = terminalColumns(),
  widthMax = TABLE_COLUMNS_MAX,
): string {
  const columns = columnsMax < widthMax ? fitting(all, rows, columnsMax) : all;
  const cells = rows.map((row) => columns.map((column) => column.cell(row)));
  const widths = columns.map((column) => widthOf(column, rows));
  // Only the last column is truncated to fit. The others keep the width of their title or widest
  // cell.
  const before = widthBefore(widths);
  const lastMax = Math.max(LAST_COLUMN_MIN, Math.min(widthMax, columnsMax) - before);
  widths[widths.length - 1] = Math.min(widths.at(-1) ?? 0, lastMax);
  const line = (texts: readonly string[], painted: (text: string, at: number) => string): string =>
    texts
      .map((text, at) => {
        const width = widths[at] ?? 0;
        const cut = cutText(text, at === texts.length - 1 ? width : TABLE_COLUMNS_MAX);
        const space = " ".repeat(Math.max(0, width - Bun.stringWidth(cut)));
        return columns[at]?.align === "right" ? space + painted(cut, at) : painted(cut, at) + space;
      })
      .join(GAP)
      .trimEnd();
  const header = line(
    columns.map((column) => column.title),
    (text) => styleText("bold", text),
  );
  const body = rows.map((row, rowAt) =>
    line(cells[rowAt] ?? [], (text, at) => {
      const colour = columns[at]?.colour?.(row) ?? null;
      return colour === null ? text : styleText(colour, text);
    }),
  );
  return [header, ...body].join("\n");
}

/** Returns the columns that fit the terminal, after omitting optional columns in `dropOrder`. */
function fitting<Row>(
  all: readonly Column<Row>[],
  rows: readonly Row[],
  columnsMax: number,
): readonly Column<Row>[] {
  let kept = all;
  for (const next of all
    .filter(({ givesWay }) => givesWay !== undefined)
    .toSorted((a, b) => (a.givesWay ?? 0) - (b.givesWay ?? 0))) {
    const widths = kept.map((column) => widthOf(column, rows));
    const last = Math.min(widths.at(-1) ?? 0, LAST_COLUMN_WANTED);
    if (widthBefore(widths) + last <= columnsMax) break;
    kept = kept.filter((column) => column !== next);
  }
  return kept;
}

function widthOf<Row>({ title, cell }: Column<Row>, rows: readonly Row[]): number {
  return Math.max(title.length, ...rows.map((row) => Bun.stringWidth(cell(row))));
}

/** Returns the total width of all columns except the last, including the gaps between columns. */
function widthBefore(widths: readonly number[]): number {
  return widths.slice(0, -1).reduce((sum, width) => sum + width + GAP.length, 0);
}
