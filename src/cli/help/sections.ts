/** Finds the sections of a guide, which `raft help GUIDE SECTION` prints. Performs no I/O. */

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

/** Converts a title such as "Add a machine" to "add-a-machine", as GitHub does for anchors. */
export function toSectionName(title: string): string {
  return title
    .toLowerCase()
    .replaceAll(/[^\w -]/g, "")
    .replaceAll(" ", "-");
}
