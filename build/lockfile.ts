/** Keeps package-lock.json installable with every version of Node.js that the README allows. */

interface Lockfile {
  /** The packages, by their path. */
  readonly packages: Record<string, { readonly optional?: boolean; engines?: object }>;
}

/**
 * Deletes the field `engines` of each optional package from the text of a lockfile.
 *
 * npm silently omits an optional package whose `engines` exclude the running Node.js. The tools
 * ship their native code in such packages, and the tests load that code into Bun, so the version of
 * Node.js does not matter. npm writes the field again when it updates a package.
 *
 * @returns The new text, and the names of the packages that had the field.
 */
export function withoutOptionalEngines(text: string): { text: string; changed: string[] } {
  const lockfile = JSON.parse(text) as Lockfile;
  const changed: string[] = [];
  for (const [path, entry] of Object.entries(lockfile.packages)) {
    if (entry.optional !== true || entry.engines === undefined) continue;
    delete entry.engines;
    changed.push(path.replace(/.*node_modules\//, ""));
  }
  return { text: `${JSON.stringify(lockfile, null, 2)}\n`, changed };
}
