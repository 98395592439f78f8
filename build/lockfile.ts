/** Finds the packages of package-lock.json that npm silently omits with some settings. */

interface Lockfile {
  /** The packages, by their path, such as "node_modules/a/node_modules/b". The project has "". */
  readonly packages: Record<string, LockedPackage>;
}

/** Version ranges, by the name of the package. */
type Ranges = Readonly<Record<string, string>>;

interface LockedPackage {
  readonly dependencies?: Ranges;
  readonly devDependencies?: Ranges;
  readonly optionalDependencies?: Ranges;
  readonly peerDependencies?: Ranges;
  readonly peerDependenciesMeta?: Readonly<Record<string, { readonly optional?: boolean }>>;
}

/**
 * Returns the names of the packages that the text of a lockfile requires only as peers. npm 11
 * omits them if the user has set `legacy-peer-deps`.
 *
 * The result follows from the lists of dependencies. The flag `peer` would mislead, because npm
 * 11.6 also puts it on packages that package.json declares.
 */
export function findUndeclaredPeers(text: string): string[] {
  const { packages } = JSON.parse(text) as Lockfile;
  // The loop also visits the paths that it adds.
  const installed = new Set([""]);
  for (const path of installed) {
    const { dependencies, devDependencies, optionalDependencies } = packages[path] ?? {};
    for (const name of Object.keys({
      ...dependencies,
      ...devDependencies,
      ...optionalDependencies,
    }))
      installed.add(locate(packages, path, name));
  }
  const undeclared = Object.entries(packages).flatMap(([path, entry]) =>
    Object.keys(entry.peerDependencies ?? {})
      .filter((name) => entry.peerDependenciesMeta?.[name]?.optional !== true)
      .filter((name) => !installed.has(locate(packages, path, name))),
  );
  return [...new Set(undeclared)].toSorted();
}

/** Returns the path at which the package in `from` finds `name`: the nearest, or else the top. */
function locate(packages: Lockfile["packages"], from: string, name: string): string {
  if (from === "") return `node_modules/${name}`;
  const nested = `${from}/node_modules/${name}`;
  if (nested in packages) return nested;
  return locate(packages, from.slice(0, Math.max(0, from.lastIndexOf("/node_modules/"))), name);
}
