/**
 * Builds and parses the names of the files that make up a log. The names are part of the disk
 * format.
 */

import type { Disk } from "../../base/os/disk.ts";

/** Returns the file name of a segment, such as "0000000003.log". */
export function segmentName(segmentNumber: number): string {
  return `${String(segmentNumber).padStart(10, "0")}.log`;
}

/** Returns the name of the file that repeats a segment's header, such as ".0000000003.header". */
export function headerCopyName(segmentNumber: number): string {
  return `.${segmentName(segmentNumber).replace(/log$/, "header")}`;
}

/** Returns the segment number in the name of a header copy, or null for any other file. */
export function parseHeaderCopyName(name: string): number | null {
  return /^\.\d{10}\.header$/.test(name) ? Number(name.slice(1, 11)) : null;
}

/** Returns the segment number in the name of a segment file, or null for any other file. */
export function parseSegmentName(name: string): number | null {
  return /^\d{10}\.log$/.test(name) ? Number(name.slice(0, 10)) : null;
}

/** Returns the temporary name of a segment that is not ready yet. Recovery deletes such files. */
export function preparingName(segmentNumber: number): string {
  return `${segmentName(segmentNumber).slice(0, 10)}.preparing`;
}

/** Returns the names of all segment files in a directory, oldest first. */
export function listSegmentNames(disk: Disk): readonly string[] {
  return disk.list().filter((name) => parseSegmentName(name) !== null);
}
