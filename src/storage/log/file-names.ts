/** File names. */

import type { Disk } from "../../os/disk.ts";

/** "0000000003.log": a segment's name by its segmentNumber number. */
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

/** The segmentNumber number in a segment's name; null for any other file. */
export function parseSegmentName(name: string): number | null {
  return /^\d{10}\.log$/.test(name) ? Number(name.slice(0, 10)) : null;
}

/** A file under this name is not ready yet; recovery removes it. */
export function preparingName(segmentNumber: number): string {
  return `${segmentName(segmentNumber).slice(0, 10)}.preparing`;
}

/** The files of a directory that are segments by their names, oldest first. */
export function listSegmentNames(disk: Disk): readonly string[] {
  return disk.list().filter((name) => parseSegmentName(name) !== null);
}
