/**
 * Copies a user's values into trees that later commands cannot change, and finds where two differ.
 *
 * A tree omits what a correct snapshot may change: the order of properties, of a `Map` and of a
 * `Set`, properties that are undefined, the sign of zero, and the realm of an object (realm.ts).
 */

import { inspect, types } from "node:util";
import { formatKey } from "../client/state-machine/plain-data.ts";

/** An immutable copy of a value: a primitive, or a branch for an object. */
export type ValueTree = Branch | string | number | bigint | boolean | null | undefined;

interface Branch {
  /** The type, such as "Map". For a value without children, such as a date, its whole text. */
  readonly kind: string;
  /** The contents by property name or array index, or by the text of a key of a `Map` or `Set`. */
  readonly children?: ReadonlyMap<string | number, ValueTree>;
}

/** The first place at which two values differ. */
export interface ValueDifference {
  /** The way to that place, such as `.accounts.get("ana")`. */
  readonly path: string;
  /** The text of each value at that place. */
  readonly values: readonly [string, string];
}

const MISSING: Branch = { kind: "(missing)" };
const CIRCULAR: Branch = { kind: "(circular)" };

/**
 * Copies a value into a tree.
 *
 * @param onHidden - If given, the tree omits the contents of class instances, and this function is
 *   called for each instance or function.
 */
export function toTree(root: unknown, onHidden?: () => void): ValueTree {
  const branches = new Map<unknown, Branch>();
  const visit = (value: unknown): ValueTree => {
    if (typeof value === "symbol") return { kind: value.toString() };
    if (value === null || (typeof value !== "object" && typeof value !== "function"))
      return value as ValueTree;
    if (!branches.has(value)) {
      branches.set(value, CIRCULAR);
      branches.set(value, toBranch(value, visit, onHidden));
    }
    return branches.get(value);
  };
  return visit(root);
}

function toBranch(
  value: object,
  visit: (item: unknown) => ValueTree,
  onHidden?: () => void,
): Branch {
  const children = new Map<string | number, ValueTree>();
  if (Array.isArray(value)) {
    value.forEach((item, position) => children.set(position, visit(item)));
    return { kind: "Array", children };
  }
  if (types.isMap(value) || types.isSet(value)) {
    const kind = types.isMap(value) ? "Map" : "Set";
    for (const [key, item] of value.entries()) {
      let label = formatTree(visit(key));
      // Two keys can be different objects with equal contents.
      while (children.has(label)) label += "'";
      children.set(label, kind === "Set" || visit(item));
    }
    return { kind, children };
  }
  if (types.isDate(value)) return { kind: `Date(${value.toJSON()})` };
  if (types.isTypedArray(value)) return { kind: `${value[Symbol.toStringTag]}(${value.join()})` };
  if (types.isNativeError(value)) children.set("message", value.message);
  const prototype: unknown = Object.getPrototypeOf(value);
  if (onHidden !== undefined && prototype !== null && Object.getPrototypeOf(prototype) !== null) {
    onHidden();
    return { kind: `an instance of ${value.constructor?.name}` };
  }
  // These objects have no properties, so any two of them would otherwise count as equal.
  if (types.isRegExp(value) || value instanceof URL) return { kind: String(value) };
  if (types.isAnyArrayBuffer(value)) return toBranch(new Uint8Array(value), visit);
  if (types.isMapIterator(value) || types.isSetIterator(value))
    return toBranch([...(value as Iterable<unknown>)], visit);
  for (const [key, item] of Object.entries(value))
    if (item !== undefined) children.set(key, visit(item));
  return { kind: "Object", children };
}

/** Returns the first difference between two trees, or null if they are equal. */
export function findDifference(a: ValueTree, b: ValueTree): ValueDifference | null {
  if (a === b) return null;
  if (!isBranch(a) || !isBranch(b) || a.kind !== b.kind)
    return Object.is(a, b) ? null : { path: "", values: [formatTree(a), formatTree(b)] };
  const added = [...(b.children?.keys() ?? [])].filter((key) => a.children?.has(key) !== true);
  for (const key of [...(a.children?.keys() ?? []), ...added]) {
    const difference = findDifference(childOf(a, key), childOf(b, key));
    if (difference === null) continue;
    const step = { Map: `.get(${key})`, Set: `.has(${key})` }[a.kind] ?? formatKey(key);
    return { ...difference, path: step + difference.path };
  }
  return null;
}

function childOf({ kind, children }: Branch, key: string | number): ValueTree {
  if (children?.has(key) === true) return children.get(key);
  return kind === "Set" ? false : MISSING;
}

function isBranch(tree: ValueTree): tree is Branch {
  return typeof tree === "object" && tree !== null;
}

/** Formats a whole tree on one line. Equal trees have the same text. */
function formatTree(tree: ValueTree): string {
  if (typeof tree === "string") return JSON.stringify(tree);
  if (typeof tree === "number") return `${tree}`;
  if (!isBranch(tree)) return inspect(tree);
  const { kind, children } = tree;
  if (children === undefined) return kind;
  if (kind === "Array") return `[${[...children.values()].map(formatTree).join(", ")}]`;
  const items = [...children].map(([key, item]) =>
    kind === "Set" ? `${key}` : `${key}: ${formatTree(item)}`,
  );
  return `${kind === "Object" ? "" : `${kind} `}{ ${items.toSorted().join(", ")} }`;
}
