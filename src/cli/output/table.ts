/** Tables that fit a terminal: columns two spaces apart; where a line would be too long, those that
 *  can be missed are left out, and the last one is cut. Pure. */

import { styleText } from "node:util";
import { cutText } from "../../diagnostics/format.ts";
import { terminalColumns } from "./terminal.ts";

/** The default maximum width of a table. */
export const TABLE_COLUMNS_MAX = 100;
const GAP = "  ";
/** The last column is never cut below this. */
const LAST_COLUMN_MIN = 8;
/** On a narrow terminal others give way until the last one has this, if it needs it. */
const LAST_COLUMN_WANTED = 16;

/** Only where a person looks: the runtime looks at stdout. They say nothing that the words do
 *  not. */
type Colour = "red" | "green" | "yellow";

export interface Column<Row> {
  readonly title: string;
  readonly align: "left" | "right";
  readonly cell: (row: Row) => string;
  readonly colour?: (row: Row) => Colour | null;
  /** The order in which columns are left out on a narrow terminal, starting with 1. */
  readonly givesWay?: number;
}

/** A column of words. */
export function left<Row>(
  title: string,
  cell: Column<Row>["cell"],
  more: Pick<Column<Row>, "colour" | "givesWay"> = {},
): Column<Row> {
  return { title, align: "left", cell, ...more };
}

/** A column of numbers. */
export function right<Row>(...column: Parameters<typeof left<Row>>): Column<Row> {
  return { ...left(...column), align: "right" };
}

/** Header and rows, without a final newline and without spaces at the ends of lines.
 *  `columnsMax`: how wide the terminal is, Infinity where there is none. `widthMax` limits the
 *  table on wider terminals. */
export function renderTable<Row>(
  all: readonly Column<Row>[],
  rows: readonly Row[],
  columnsMax = terminalColumns(),
  widthMax = TABLE_COLUMNS_MAX,
): string {
  const columns = columnsMax < widthMax ? fitting(all, rows, columnsMax) : all;
  const cells = rows.map((row) => columns.map((column) => column.cell(row)));
  const widths = columns.map((column) => widthOf(column, rows));
  // An id column of one digit still has the width of its title, so only the last column can be cut.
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

/** The columns for which there is room; those that may be left out go in their order. */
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

/** What all but the last column take, with their gaps. */
function widthBefore(widths: readonly number[]): number {
  return widths.slice(0, -1).reduce((sum, width) => sum + width + GAP.length, 0);
}
