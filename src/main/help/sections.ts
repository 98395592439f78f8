/** Finds and searches the sections that `raft help GUIDE SECTION` prints. Performs no I/O. */

/** A heading of a guide with its text. */
export interface GuideSection {
  /** The name on the command line, which is also the anchor in links, such as "add-a-machine". */
  readonly name: string;
  /** The Markdown from the heading to the next heading of the same or a higher level. */
  readonly markdown: string;
}

/** Matches a heading, or a code block, in which a line that starts with "#" is no heading. */
const HEADING_OR_CODE = /^```[^]*?^```|^(#{2,}) (.*)$/gm;

/** Returns all sections and subsections of a guide in reading order, without the guide's title. */
export function sectionsOf(markdown: string): readonly GuideSection[] {
  const headings = [...markdown.matchAll(HEADING_OR_CODE)].flatMap(
    ({ 1: marks, 2: title = "", index }) =>
      marks === undefined ? [] : [{ level: marks.length, title, index }],
  );
  return headings.map(({ level, title, index }) => {
    const next = headings.find((other) => other.index > index && other.level <= level);
    return { name: toSectionName(title), markdown: markdown.slice(index, next?.index) };
  });
}

/** The score of a section whose title has all words of a search. No text has that many mentions. */
const TITLE_SCORE = 1_000;

/**
 * Returns the arguments of `raft help` for each section that mentions all words of `query`, such as
 * "operations backups". Sections with the words in their title come first, and then those with the
 * most mentions. The text before a guide's first section counts under the guide's name alone.
 *
 * @param guides - The Markdown of each guide, by its name.
 */
export function searchSections(
  guides: ReadonlyMap<string, string>,
  query: string,
): readonly string[] {
  const words = query.match(/[\p{L}\d]+/gu) ?? [];
  if (words.length === 0) return [];
  const patterns = words.map((word) => new RegExp(`\\b${word}(e?s|e?d|ing)?\\b`, "gi"));
  const countMentions = (text: string): number =>
    Math.min(...patterns.map((pattern) => text.match(pattern)?.length ?? 0));
  return [...guides]
    .flatMap(([guide, whole]) =>
      [{ name: "", markdown: whole }, ...sectionsOf(whole)].map(({ name, markdown }) => ({
        topic: `${guide} ${name}`.trim(),
        score:
          (name === toSectionName(query) ? TITLE_SCORE : 0) +
          (countMentions(name) > 0 ? TITLE_SCORE : 0) +
          countMentions(ownTextOf(markdown)),
      })),
    )
    .filter(({ score }) => score > 0)
    .toSorted((a, b) => b.score - a.score)
    .map(({ topic }) => topic);
}

/** Returns the text of a guide or a section, without its subsections and the targets of links. */
function ownTextOf(markdown: string): string {
  const next = [...markdown.matchAll(HEADING_OR_CODE)].find(
    ({ 1: marks, index }) => marks !== undefined && index > 0,
  );
  return markdown.slice(0, next?.index).replaceAll(/\]\([^)]*\)/g, "]");
}

/** Converts a title such as "Add a machine" to "add-a-machine", as GitHub does for anchors. */
export function toSectionName(title: string): string {
  return title
    .toLowerCase()
    .replaceAll(/[^\w -]/g, "")
    .replaceAll(" ", "-");
}
