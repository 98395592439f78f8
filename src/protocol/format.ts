/** What a log needs of an executable: the release that brought the newest kind of record, or form
 *  of head, in it. README.md says how the next one is added.
 *
 *  A release is a number here, so that two can be compared: 10203 is 1.2.3. */

/** That of every new log, until a record raises it: the first release. */
export const FIRST_FORMAT = 10_000;

/** The newest that this executable writes. */
export const CURRENT_FORMAT = 10_000;

/** Whether this executable reads it. */
export function isSupportedFormat(format: number): boolean {
  return format >= FIRST_FORMAT && format <= CURRENT_FORMAT;
}

/** Of "1.2.3", as nodes say it of themselves; 0 for anything else. */
export function versionToFormat(version: string): number {
  const [, major, minor, patch] = /^(\d+)\.(\d\d?)\.(\d\d?)/.exec(version) ?? [];
  return patch === undefined ? 0 : Number(major) * 10_000 + Number(minor) * 100 + Number(patch);
}

/** "1.2.3" */
export function formatToVersion(format: number): string {
  return [Math.floor(format / 10_000), Math.floor(format / 100) % 100, format % 100].join(".");
}

/** Why this executable leaves data alone that is whole. */
export function unsupportedFormatReason(format: number): string {
  const release =
    format < FIRST_FORMAT
      ? "a pre-release version of raft"
      : `raft ${formatToVersion(format)} or later`;
  return `the data requires ${release}`;
}

/** The same where nothing says which release wrote it. */
export function unknownFormatReason(reason: string): string {
  return `the data requires a newer version of raft (${reason})`;
}
