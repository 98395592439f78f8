/**
 * Recognizes an `apply` that returns the next state, as a reducer in Redux does, instead of
 * mutating its argument. Such a command has no effect.
 *
 * Types cannot express this mistake, because a correct `apply` may return a copy of the state. The
 * detector therefore needs two observations: the command has left the state unchanged, and its
 * result looks like a changed copy of the state. It never influences the state, so a wrong guess
 * cannot make replicas diverge.
 */

import { captureImage, classOf, isSameImage, type ValueImage } from "./value-image.ts";

/**
 * The total length of the images that a detector captures once the state has been mutated. After
 * that, the detector stops, so that a correct state machine does not keep paying for it.
 */
const MAX_INSPECTED_LENGTH = 500_000;

type Fields = Readonly<Record<string, unknown>>;

/** Inspects the commands of one replica. Call `beforeApply` and `afterApply` for each. */
export class ReducerDetector {
  /** Whether any command may have changed the state. */
  hasMutated: boolean;
  /** The state before the next command. Undefined before the first, and null after stopping. */
  #image: ValueImage | null | undefined;
  #inspectedLength = 0;

  /** @param hasMutated - True if the replica starts from a snapshot. */
  constructor(hasMutated: boolean) {
    this.hasMutated = hasMutated;
  }

  /** Records the state before a command. */
  beforeApply(state: object): void {
    if (this.#image === undefined) this.#image = captureImage(state);
  }

  /** Reports whether `apply` has returned the next state instead of mutating `state`. */
  afterApply(state: object, command: unknown, result: unknown): boolean {
    if (this.#image === null || this.#image === undefined) return false;
    const image = captureImage(state);
    const isUnchanged = isSameImage(this.#image, image);
    this.hasMutated ||= !isUnchanged;
    if (this.hasMutated) this.#inspectedLength += this.#image.length;
    this.#image = this.#inspectedLength > MAX_INSPECTED_LENGTH ? null : image;
    // An image also shows that the result is finite, and has no getters.
    if (!isUnchanged || typeof result !== "object" || captureImage(result) === null) return false;
    // A reducer that also has a result returns [state, result] or { state, result }.
    const { state: named, 0: first } = (result ?? {}) as Fields;
    const isPair = Array.isArray(result) && result.length === 2;
    return (
      [result, named, isPair && first].some((each) => isChangedRecord(state, each)) ||
      [result, named].some((each) => this.#isExtendedCollection(state, each, command))
    );
  }

  /** Reports whether `next` has all items of `state`, and further ones that come from `command`. */
  #isExtendedCollection(state: object, next: unknown, command: unknown): boolean {
    if (classOf(next) !== classOf(state) || captureImage(command) === null) return false;
    const oldItems = new Set(itemsOf(state));
    const items = itemsOf(next);
    // Every result contains an empty state. That suffices only if no command has had an effect.
    if (oldItems.size === 0 && this.hasMutated) return false;
    const added = items.filter((item) => !oldItems.has(item));
    if (added.length === 0 || new Set(items).size - new Set(added).size < oldItems.size)
      return false;
    const inputs = new Set(leavesOf(command));
    return added.every((item) => leavesOf(item).some((leaf) => inputs.has(leaf)));
  }
}

/** Reports whether `next` has every property of the plain object `state`, and differs in one. */
function isChangedRecord(state: object, next: unknown): boolean {
  if (classOf(state) !== "Object" || classOf(next) !== "Object") return false;
  if (!Object.keys(state).every((key) => Object.hasOwn(next as object, key))) return false;
  const pairs = Object.entries(state as Fields).map(([key, old]) => [old, (next as Fields)[key]]);
  const changed = pairs.filter(([a, b]) => !isSameImage(captureImage(a), captureImage(b)));
  const hasSameType = ([a, b]: unknown[]): boolean =>
    classOf(a) === classOf(b) || (a ?? null) === null || (b ?? null) === null;
  if (changed.length === 0 || !changed.every(hasSameType)) return false;
  // A query may return some of the items under the same names. Unlike `{ ...state }`, it does not
  // also return the state's other objects.
  const sharesObject = pairs.some(([a, b]) => a === b && typeof a === "object" && a !== null);
  return sharesObject || !changed.some(([a, b]) => itemsOf(b).length < itemsOf(a).length);
}

/**
 * Returns the elements of an array or a `Set`, or the keys of a `Map` or a plain object. It omits a
 * key whose value is null, undefined or false, by which a query may report a missing key.
 */
function itemsOf(value: unknown): unknown[] {
  const name = classOf(value);
  if (name === "Array" || name === "Set") return [...(value as Iterable<unknown>)];
  if (name !== "Map" && name !== "Object") return [];
  const entries = name === "Map" ? [...(value as Map<unknown, unknown>)] : Object.entries(value!);
  return entries.filter(([, item]) => (item ?? false) !== false).map(([key]) => key);
}

/** Returns the text of every string and number in a value that has an image. */
function leavesOf(value: unknown): string[] {
  if (typeof value === "string" || typeof value === "number") return [String(value)];
  if (typeof value !== "object" || value === null) return [];
  return Object.values(value).flatMap(leavesOf);
}
