/**
 * Recognizes built-in objects that come from another realm, for which `instanceof` is false.
 *
 * A realm is a set of globals with its own `Error`, `Map` and other built-in classes. Jest loads
 * each test file and this library into a new realm, while the functions of Node.js still return
 * objects of the main realm.
 */

/** Reports whether `value` is an `Error`, even one from outside a sandbox such as Jest's. */
export function isError(value: unknown): value is Error {
  if (value instanceof Error) return true;
  const tag = Object.prototype.toString.call(value);
  return tag === "[object Error]" || tag === "[object DOMException]";
}

/** Reports whether `value` is a `Promise`, even one from outside a sandbox such as Jest's. */
export function isPromise(value: unknown): value is Promise<unknown> {
  return (value as Promise<unknown> | null | undefined)?.[Symbol.toStringTag] === "Promise";
}
