/**
 * Makes `toEqual` compare the store's versions by their fields as a `KeyValue`, and not by their
 * places in memory. Vitest runs this file before each test file.
 */

import { expect } from "vitest";
import { StoredVersion } from "../../src/formats/kv/stored-version.ts";

function toPlain(item: unknown): unknown {
  if (!(item instanceof StoredVersion)) return item;
  const { key, createRevision, modRevision, version, value, lease } = item;
  return { key, createRevision, modRevision, version, value, lease };
}

expect.addEqualityTesters([
  function compareVersions(a: unknown, b: unknown, testers): boolean | undefined {
    if (!(a instanceof StoredVersion || b instanceof StoredVersion)) return undefined;
    return this.equals(toPlain(a), toPlain(b), testers);
  },
]);
