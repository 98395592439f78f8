/** File names. */

import type { Disk } from "../../os/disk.ts";

/** "0000000003.log": a segment's name by its creation number. */
export function segmentName(creation: number): string {
  return `${String(creation).padStart(10, "0")}.log`;
}

/** Returns the name of the file that repeats a segment's header, such as ".0000000003.header". */
export function headerCopyName(creation: number): string {
  return `.${segmentName(creation).replace(/log$/, "header")}`;
}

/** Returns the segment number in the name of a header copy, or null for any other file. */
export function creationOfHeaderCopy(name: string): number | null {
  return /^\.\d{10}\.header$/.test(name) ? Number(name.slice(1, 11)) : null;
}

/** The creation number in a segment's name; null for any other file. */
export function creationOf(name: string): number | null {
  return /^\d{10}\.log$/.test(name) ? Number(name.slice(0, 10)) : null;
}

/** A file under this name is not ready yet; recovery removes it. */
export function preparingName(creation: number): string {
  return `${segmentName(creation).slice(0, 10)}.preparing`;
}

/** The files of a directory that are segments by their names, oldest first. */
export function segmentNames(disk: Disk): readonly string[] {
  return disk.list().filter((name) => creationOf(name) !== null);
}
