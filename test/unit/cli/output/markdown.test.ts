/** Tests the formatting of Markdown guides for a terminal. */

import { describe, expect, it } from "vitest";
import { formatMarkdown } from "../../../../src/cli/output/markdown.ts";

function format(markdown: string, columns = 40): string[] {
  return Bun.stripANSI(formatMarkdown(markdown, "./raft", columns)).split("\n");
}

describe("formatMarkdown", () => {
  it("underlines headings and rewraps paragraphs to the terminal width", () => {
    const lines = format("# Title\n## Part\none\ntwo **three** four", 13);
    expect(lines).toEqual(["Title", "=====", "", "Part", "----", "", "one two three", "four"]);
  });

  it("keeps a command on one line and unchanged, even if the command is wider than the terminal", () => {
    const command = "raft members replace 3 --cluster lab";
    const lines = format(`Run \`${command}\` or:\n\`\`\`sh\n${command}\n\`\`\``, 20);
    expect(lines).toEqual(["Run", `\`${command}\``, "or:", "", `    ${command}`]);
  });

  it("indents the wrapped lines and code blocks of a list item to match the item's first line", () => {
    expect(format("- one two three\n  - four\n- five", 10)).toEqual([
      "- one two",
      "  three",
      "  - four",
      "- five",
    ]);
    expect(format("3. Run:\n\n       raft log\n\n4. Wait.")).toEqual([
      "3. Run:",
      "",
      "       raft log",
      "",
      "4. Wait.",
    ]);
  });

  it("wraps the last column of a table", () => {
    expect(format("|Code|Meaning|\n|-|-|\n|4|Not applied, so it is safe to retry|", 32)).toEqual([
      "Code  Meaning",
      "----  --------------------------",
      "4     Not applied, so it is safe",
      "      to retry",
    ]);
  });

  it("prints the rows of a table as a list if the columns do not fit", () => {
    const lines = format("|Old|New|\n|-|-|\n|transfer|transfer-leader|", 22);
    expect(lines).toEqual(["- Old: transfer", "  New: transfer-leader"]);
  });

  it.each([
    ["[Backup](operations.md#backup)", "Backup (`./raft help operations backup`)"],
    ["[`raft help http`](http.md)", "`./raft help http`"],
    ["[Backup](#backup)", '"Backup"'],
    ["[Raft](https://raft.github.io/)", "Raft (https://raft.github.io/)"],
    ["[library](../client/README.md)", "library (src/client/README.md in the source code)"],
  ])("prints a link as plain text that names the link's target: %s", (link, expected) => {
    expect(format(link, 80)).toEqual([expected]);
  });
});
