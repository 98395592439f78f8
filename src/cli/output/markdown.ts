/**
 * Formats a Markdown guide for a terminal.
 *
 * Bun parses the Markdown. Its own formatter, `Bun.markdown.ansi`, does not suit a manual: it draws
 * a border in front of each line of code and wraps inside inline code, so commands cannot be
 * copied. `styleText` adds escape codes only if standard output is a terminal that allows colors.
 */

import { posix } from "node:path";
import { styleText } from "node:util";

/** A node of the parsed document: text, or an element named after its HTML tag. */
type MarkdownNode = string | MarkdownElement;

interface MarkdownElement {
  readonly type: string;
  readonly props: {
    readonly children?: readonly MarkdownNode[];
    readonly href?: string;
    readonly start?: number;
  };
}

const BLOCK_TAGS = /^(h\d|p|pre|ul|ol|table|blockquote|hr|html)$/;
const UNDERLINES: Readonly<Record<string, string>> = { h1: "=", h2: "-" };
const CODE_INDENT = "    ";
const COLUMN_GAP = "  ";
/**
 * The minimum width of a table's last column. If less space remains, each row is printed as a list.
 */
const MIN_LAST_COLUMN_WIDTH = 24;
const NO_BREAK_SPACE = "\u00a0";

/**
 * Returns `markdown` as plain text without a final newline. Code is never wrapped.
 *
 * @param executable - The executable as the user invoked it. A link to another guide is shown as
 *   the command that prints that guide or its section.
 * @param columns - The width at which prose is wrapped.
 */
export function formatMarkdown(markdown: string, executable: string, columns: number): string {
  // `Bun.markdown.react` returns a tree of plain objects, so React itself is not needed.
  const document = Bun.markdown.react(markdown) as MarkdownElement;
  const lines = new Formatter(executable).blocks(childrenOf(document), columns);
  return lines
    .map((line) => line.trimEnd())
    .join("\n")
    .replaceAll(NO_BREAK_SPACE, " ");
}

class Formatter {
  readonly #executable: string;

  constructor(executable: string) {
    this.#executable = executable;
  }

  /** Formats a sequence of blocks, with an empty line between them. */
  blocks(nodes: readonly MarkdownNode[], columns: number): string[] {
    // In a Markdown list without blank lines, an item's text is not wrapped in a paragraph element.
    const text = nodes.filter((node) => !isBlock(node));
    const blocks = nodes.filter(isBlock).map((node) => this.#block(node, columns));
    if (text.length > 0) return [...wrap(this.#inline(text), columns), ...blocks.flat()];
    return joinBlocks(blocks.filter((lines) => lines.length > 0));
  }

  #block(node: MarkdownElement, columns: number): string[] {
    const children = childrenOf(node);
    switch (node.type) {
      case "p":
        return wrap(this.#inline(children), columns);
      case "pre":
        return indent(textOf(node).trimEnd().split("\n"), CODE_INDENT);
      case "ul":
      case "ol":
        return this.#list(node, columns);
      case "table":
        return this.#table(node, columns);
      case "blockquote":
        return indent(this.blocks(children, columns - 2), "> ");
      case "hr":
      case "html":
        return [];
      default: {
        const title = wrap(styleText("bold", this.#inline(children)), columns);
        return [...title, (UNDERLINES[node.type] ?? "~").repeat(widthOf(title))];
      }
    }
  }

  #list(list: MarkdownElement, columns: number): string[] {
    const items = childrenOf(list).map((item, position) => {
      const marker = list.type === "ol" ? `${(list.props.start ?? 1) + position}. ` : "- ";
      return hangingIndent(marker, this.blocks(childrenOf(item), columns - marker.length));
    });
    return items.some((lines) => lines.includes("")) ? joinBlocks(items) : items.flat();
  }

  /**
   * Formats a table with aligned columns, and wraps the last column. If the table is too wide,
   * formats each row as a list instead.
   */
  #table(table: MarkdownElement, columns: number): string[] {
    const [titles = [], ...body] = childrenOf(table)
      .flatMap(childrenOf)
      .map((row) => childrenOf(row).map((cell) => this.#inline(childrenOf(cell))));
    const rows = [titles.map((title) => styleText("bold", title)), ...body];
    const widths = titles.map((_, column) => widthOf(rows.map((row) => row[column] ?? "")));
    const startOf = (row: readonly string[]): string =>
      row
        .slice(0, -1)
        .map((cell, column) => cell + " ".repeat((widths[column] ?? 0) - Bun.stringWidth(cell)))
        .reduce((line, cell) => line + cell + COLUMN_GAP, "");
    const available = columns - Bun.stringWidth(startOf(titles));
    if (available < Math.min(widths.at(-1) ?? 0, MIN_LAST_COLUMN_WIDTH)) {
      const labeled = (cell: string, column: number) =>
        hangingIndent(column === 0 ? "- " : "  ", wrap(`${titles[column]}: ${cell}`, columns - 2));
      return joinBlocks(body.map((row) => row.flatMap(labeled)));
    }
    const rule = widths.map((width, column) =>
      "-".repeat(column === widths.length - 1 ? Math.min(width, available) : width),
    );
    return rows
      .toSpliced(1, 0, rule)
      .flatMap((row) => hangingIndent(startOf(row), wrap(row.at(-1) ?? "", available)));
  }

  #inline(nodes: readonly MarkdownNode[]): string {
    const parts = nodes.map((node) => {
      if (typeof node === "string") return node.replaceAll("\n", " ");
      if (node.type === "code") return formatCode(textOf(node));
      if (node.type === "br") return "\n";
      const text = this.#inline(childrenOf(node));
      if (node.type === "a") return this.#link(text, node.props.href ?? "");
      return node.type === "strong" ? styleText("bold", text) : text;
    });
    return parts.join("");
  }

  #link(text: string, target: string): string {
    if (target.startsWith("#")) return `"${text}"`;
    if (/^\w+:/.test(target)) return text === target ? text : `${text} (${target})`;
    const [file = "", section] = target.split("#");
    const topic = /^(?:\.\/)?([a-z-]+)\.md$/.exec(file)?.[1];
    if (topic === undefined) return `${text} (${posix.join("src/docs", file)} in the source code)`;
    const words = section === undefined ? topic : `${topic} ${section}`;
    const command = formatCode(`${this.#executable} help ${words}`);
    return /raft\shelp\s/.test(text) ? command : `${text} (${command})`;
  }
}

/** Formats inline code as a single word, so that a command stays on one line. */
function formatCode(code: string): string {
  return `\`${styleText("cyan", code.replaceAll(/\s/g, NO_BREAK_SPACE))}\``;
}

function isBlock(node: MarkdownNode): node is MarkdownElement {
  return typeof node !== "string" && BLOCK_TAGS.test(node.type);
}

function childrenOf(node: MarkdownNode): readonly MarkdownNode[] {
  return typeof node === "string" ? [] : (node.props.children ?? []);
}

function textOf(node: MarkdownNode): string {
  return typeof node === "string" ? node : childrenOf(node).map(textOf).join("");
}

function widthOf(lines: readonly string[]): number {
  return Math.max(...lines.map((line) => Bun.stringWidth(line)));
}

function wrap(text: string, columns: number): string[] {
  return Bun.wrapAnsi(text, Math.max(columns, 1)).split("\n");
}

function indent(lines: readonly string[], prefix: string): string[] {
  return lines.map((line) => (line === "" ? "" : prefix + line));
}

/** Puts `prefix` before the first line and aligns the other lines with the first. */
function hangingIndent(prefix: string, [first = "", ...rest]: readonly string[]): string[] {
  return [prefix + first, ...indent(rest, " ".repeat(Bun.stringWidth(prefix)))];
}

function joinBlocks(blocks: readonly string[][]): string[] {
  return blocks.flatMap((lines, position) => (position === 0 ? lines : ["", ...lines]));
}
