/** Keeps the address of the page, which contains its token, from other users of this machine. */

import { makeFilePrivate } from "../../base/os/file-system.ts";

const DESCRIPTORS = { stdout: 1, stderr: 2 } as const;

/**
 * Removes other users' permission to read the file to which a stream is redirected. Call this
 * before writing the address to that stream.
 *
 * @returns A warning for the user, or null if the stream needed no protection.
 */
export function protectOutput(stream: keyof typeof DESCRIPTORS): string | null {
  const result = makeFilePrivate(DESCRIPTORS[stream]);
  if (result === "unchanged") return null;
  return result === "changed"
    ? "the output file is now readable only by its owner, because it will contain the secret address of the page"
    : "other users can read the output file, which will contain the secret address of the page\nThey can use the page with your permissions. To prevent that, stop this command and redirect it to a file of your own.";
}
