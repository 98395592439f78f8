/**
 * Records the contents of a user's value, to find out later whether `apply` has changed it. The
 * work is bounded, so a large state has no image.
 */

/** The contents of a value as a flat list of primitives, which later commands cannot change. */
export type ValueImage = readonly unknown[];

/** The maximum number of values in an image, including nested ones. */
const MAX_IMAGE_VALUES = 10_000;

/**
 * Returns the built-in class of a value, such as "Map" or "Number", or "instance" for any other
 * class, including a subclass of `Map`. It works across realms (realm.ts).
 */
export function classOf(value: unknown): string {
  const name = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return name;
  let depth = 0;
  for (let link: unknown = value; (link = Object.getPrototypeOf(link)) !== null;) depth++;
  return depth > (name === "Object" ? 1 : 2) ? "instance" : name;
}

/**
 * Returns the image of a value. Returns null if the value is too large, or is not plain data, whose
 * contents may be hidden.
 */
export function captureImage(root: unknown): ValueImage | null {
  const image: unknown[] = [];
  const queue = [root];
  for (const value of queue) {
    if (typeof value === "function") return null;
    if (typeof value !== "object" || value === null) {
      image.push(false, value);
      continue;
    }
    const children = childrenOf(value, MAX_IMAGE_VALUES - queue.length);
    if (children === null) return null;
    image.push(true, classOf(value), children.length);
    for (const child of children) queue.push(child);
  }
  return image;
}

/** Reports whether two values are known to have the same contents, in the same order. */
export function isSameImage(a: ValueImage | null, b: ValueImage | null): boolean {
  if (a === null || a.length !== b?.length) return false;
  return a.every((item, position) => Object.is(item, b[position]));
}

/** Returns the keys and values in an object, or null if they are hidden or more than `limit`. */
function childrenOf(value: object, limit: number): readonly unknown[] | null {
  const name = classOf(value);
  if (name.endsWith("Array")) {
    const items = value as unknown[];
    return items.length > limit ? null : items;
  }
  switch (name) {
    case "Date":
      return [Number(value)];
    case "Set":
    case "Map": {
      const collection = value as Map<unknown, unknown>;
      if (collection.size * (name === "Map" ? 2 : 1) > limit) return null;
      return name === "Map" ? [...collection.keys(), ...collection.values()] : [...collection];
    }
    case "Object": {
      const keys = Object.keys(value);
      if (keys.length * 2 > limit) return null;
      const properties = keys.map((key) => Object.getOwnPropertyDescriptor(value, key)!);
      if (!properties.every((property) => "value" in property)) return null;
      return [...keys, ...properties.map((property): unknown => property.value)];
    }
    default:
      return null;
  }
}
