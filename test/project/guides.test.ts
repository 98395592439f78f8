/** Checks the README and the guides against the code: their commands, links and quoted messages. */

import { existsSync, readdirSync } from "node:fs";
import { join, posix } from "node:path";
import { describe, expect, it } from "vitest";
import { version } from "../../package.json";
import { inspectOptions, runStrictly } from "../../src/cli/args/parser.ts";
import { formatGuide, GUIDE_NAMES, HELP_TOPICS } from "../../src/main/help/guides.ts";
import { sectionsOf } from "../../src/main/help/sections.ts";
import { loadCommand } from "../../src/main/registry.ts";
import {
  commandsOf,
  guidePaths,
  partsOf,
  raftCommandsIn,
  readDocument,
  root,
  sectionOf,
} from "../support/guides.ts";

const MAX_GUIDE_COLUMNS = 100;
const INDEX_PATH = "src/docs/README.md";

/**
 * Returns the reasons why raft would reject these arguments, without running the command.
 *
 * @param isComplete - False for a command that is only mentioned in a sentence, which may lack its
 *   positional arguments and the value of its last option.
 */
async function problemsOf([name = "", ...rest]: string[], isComplete = true): Promise<string[]> {
  if (["--help", "--version", "COMMAND"].includes(name)) return [];
  if (name === "help") {
    const [topic = "--all", section] = rest;
    if (section !== undefined && GUIDE_NAMES.includes(topic))
      return formatGuide(topic, "raft", section).then(
        () => [],
        (error) => [String(error)],
      );
    const isKnown = ["--all", "TOPIC", "COMMAND", ...HELP_TOPICS].includes(topic);
    return isKnown || (await loadCommand(topic)) !== null ? [] : [`unknown topic ${topic}`];
  }
  const command = await loadCommand(name);
  if (command === null) return [`unknown command ${name}`];
  const inspection = inspectOptions(rest, command, "raft");
  if (inspection.wantsHelp) return [];
  if (!isComplete) return inspection.hasUnknownOption ? [...inspection.problems] : [];
  return runStrictly(command, inspection, "raft", async () => []).catch((error) => [String(error)]);
}

/**
 * Returns the relative links whose target does not exist, given the path and text of a document.
 */
function brokenLinks(path: string, markdown: string): string[] {
  return partsOf(markdown).links.filter((link) => {
    if (/^https?:/.test(link)) return false;
    const [file = "", anchor] = link.split("#");
    const target = file === "" ? path : posix.join(posix.dirname(path), file);
    if (!existsSync(join(root, target))) return true;
    return anchor !== undefined && !partsOf(readDocument(target)).anchors.includes(anchor);
  });
}

describe.each(["README.md", INDEX_PATH, ...guidePaths])("the document %s", (path) => {
  const markdown = readDocument(path);

  it("shows only command lines that the argument parser accepts", async () => {
    for (const args of commandsOf(markdown))
      expect.soft(await problemsOf(args), args.join(" ")).toEqual([]);
  });

  it("mentions only commands and options that exist", async () => {
    for (const args of partsOf(markdown).codeSpans.flatMap(raftCommandsIn))
      expect.soft(await problemsOf(args, false), args.join(" ")).toEqual([]);
  });

  it("names only release files of the current version", () => {
    const files = markdown.match(/\braft(-lan)?[-_]\d\S*\.(deb|tar\.gz|tgz|zip)\b/g) ?? [];
    expect(files.filter((file) => !file.includes(version))).toEqual([]);
  });

  it("links only to files and headings that exist", () => {
    expect(brokenLinks(path, markdown)).toEqual([]);
  });
});

describe("the guides", () => {
  it("are all topics of raft help, and are all in the index to which the README links", () => {
    expect(GUIDE_NAMES.map((name) => `src/docs/${name}.md`).toSorted()).toEqual(
      guidePaths.toSorted(),
    );
    expect(partsOf(readDocument("README.md")).links).toContain(INDEX_PATH);
    expect(partsOf(readDocument(INDEX_PATH)).links).toEqual(
      expect.arrayContaining(GUIDE_NAMES.map((name) => `${name}.md`)),
    );
  });

  it(`have lines of at most ${MAX_GUIDE_COLUMNS} columns outside tables`, () => {
    const lines = guidePaths.flatMap((path) => readDocument(path).split("\n"));
    const isTooLong = (line: string) => line.length > MAX_GUIDE_COLUMNS && !line.startsWith("|");
    expect(lines.filter(isTooLong)).toEqual([]);
  });

  it("quote only messages that raft prints", () => {
    const sources = readdirSync(join(root, "src"), { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".ts"))
      .map((name) => `src/${name}`);
    const messages = [...sources, "test/unit/diagnostics/messages.txt"]
      .map(readDocument)
      .join("\n");
    const { quotations } = partsOf(readDocument("src/docs/troubleshooting.md"));
    expect(quotations.length).toBeGreaterThan(10);
    // An ellipsis stands for a variable part of the message.
    const fragments = quotations.flatMap((text) => text.split("...").map((part) => part.trim()));
    const lowercase = messages.toLowerCase();
    expect(fragments.filter((fragment) => !lowercase.includes(fragment.toLowerCase()))).toEqual([]);
  });
});

describe("the pointers to guides in messages and help texts", () => {
  const pointer = new RegExp(`\\bhelp (${GUIDE_NAMES.join("|")}) ([\\w-]+)['"\`]`, "g");
  const pointers = readdirSync(join(root, "src"), { recursive: true, encoding: "utf8" })
    .filter((name) => /\.(tsx?|yml)$/.test(name))
    .map((name) => posix.join("src", name.replaceAll("\\", "/")))
    .concat("build/debian/postinst")
    .flatMap((path) =>
      [...readDocument(path).matchAll(pointer)].map(([, guide, section]) => ({
        path,
        guide,
        section,
      })),
    );

  it("name only sections that raft help prints", async () => {
    expect(pointers.length).toBeGreaterThan(20);
    for (const { path, guide, section } of pointers)
      expect.soft(await problemsOf(["help", guide!, section!]), path).toEqual([]);
  });

  it.each(guidePaths)("can name every section of %s by the anchor of its links", (path) => {
    const markdown = readDocument(path);
    expect(sectionsOf(markdown).map(({ name }) => name)).toEqual(
      partsOf(markdown).anchors.slice(1),
    );
  });
});

describe("the programs of src/docs/examples", () => {
  const tutorial = readDocument("src/docs/state-machines.md");
  const listings = [...tutorial.matchAll(/ as\s`([\w-]+\.ts)`:\n\n```ts\n(.*?)^```/gms)];

  it("equal their listings in the tutorial", () => {
    for (const [, name, code] of listings)
      expect.soft(code, name).toBe(readDocument(`src/docs/examples/${name}`));
  });

  it("are each listed in the tutorial, or linked from a guide", () => {
    const listed = listings.map(([, name]) => name);
    const links = guidePaths.flatMap((path) => partsOf(readDocument(path)).links);
    const files = readdirSync(join(root, "src/docs/examples"));
    const isMissing = (name: string) =>
      !listed.includes(name) && !links.includes(`examples/${name}`);
    expect(files.filter(isMissing)).toEqual([]);
  });
});

describe("the library guide", () => {
  /** Returns the methods that a file of src/client declares, except for the internal ones. */
  function publicMethodsOf(file: string): string[] {
    const declaration = /(@internal\s+\*\/\n)?^ {2}(static )?(?:async )?\*?(\w+)[<(]/gm;
    return [...readDocument(`src/client/${file}`).matchAll(declaration)]
      .filter(([, internalTag]) => internalTag === undefined)
      .map(([, , modifier, name]) => (modifier === undefined ? name! : `RaftClient.${name}`));
  }

  it("lists exactly the public methods of the client", () => {
    const { codeSpans } = partsOf(sectionOf(readDocument("src/docs/library.md"), "Methods"));
    const listed = codeSpans.flatMap((span) => /^[\w.]+(?=\()/.exec(span) ?? []);
    const declared = [
      ...["client.ts", "admin/admin-client.ts"].flatMap(publicMethodsOf),
      ...publicMethodsOf("kv/types.ts").map((name) => `kv.${name}`),
    ];
    expect(listed.toSorted()).toEqual(declared.toSorted());
  });
});

describe("the helpers that check the guides", () => {
  it.each([
    ['./raft send "a b" # raft log', [["send", "a b"]]],
    ["0 3 * * *  s=$(/usr/local/bin/raft status --check 2>&1) || true", [["status", "--check"]]],
    ["cd /mnt/raft && sudo raft log --cluster raft -f > x", [["log", "--cluster", "raft", "-f"]]],
  ])("extract the raft commands from a line of shell code: %s", (line, expected) => {
    expect(commandsOf(`\`\`\`sh\n${line}\n\`\`\``)).toEqual(expected);
  });

  it.each([
    "keep 30GB",
    "up --id 1 --unit",
    "members evict 3",
    "backup",
    "help running",
    "help kv x",
  ])("reject an invalid command line: raft %s", async (line) => {
    expect(await problemsOf(line.split(" "))).not.toEqual([]);
  });

  it("detect a link to a missing file or to a missing heading", () => {
    const markdown = "[a](missing.md) [b](operations.md#missing) [c](operations.md#backups)";
    expect(brokenLinks("src/docs/concepts.md", markdown)).toEqual([
      "missing.md",
      "operations.md#missing",
    ]);
  });
});
