/** Tests the layout that all messages share, and the quoting of host names. */
import { describe, expect, it } from "vitest";
import { advice, asParagraph, formatHost, labeled } from "../../../src/diagnostics/format.ts";

const message = `node 2 is stopped\n${advice("To start it:", "raft up --id 2")}`;

describe("labeled", () => {
  it("puts the label on the first line and indents the other lines", () => {
    expect(labeled("error", message)).toBe(
      "error: node 2 is stopped\n  To start it:\n      raft up --id 2",
    );
  });
});

describe("asParagraph", () => {
  it("capitalizes the first line of a message and ends it with a period", () => {
    expect(asParagraph(message)).toBe("Node 2 is stopped.\n  To start it:\n      raft up --id 2");
  });

  it("does not capitalize a host name or a file name", () => {
    expect(asParagraph("lab-2 is unreachable")).toBe("lab-2 is unreachable.");
    expect(asParagraph("raft.key is missing")).toBe("raft.key is missing.");
  });
});

describe("formatHost", () => {
  it.each([
    ["ana@lab-08.example", "lab-08.example"],
    ['ana@x": run this', 'host "x\\": run this"'],
  ])("quotes a host name only if it contains unusual characters: %s", (userHost, text) => {
    expect(formatHost({ id: 2, userHost, address: null })).toBe(text);
  });
});
