/**
 * Recognizes an `apply` that returns the next state, as a reducer in Redux does, instead of
 * mutating its argument. Such a command has no effect.
 *
 * Types cannot express this mistake, because a correct `apply` may return a copy of the state. The
 * detector therefore compares the state before a command, the state after it and the result. It
 * never influences the state, so a wrong guess cannot make replicas diverge.
 */

import { encodeValue } from "./plain-data.ts";
import type { StateMachine } from "./types.ts";
import { captureImage, classOf, isSameImage, type ValueImage } from "./value-image.ts";

/**
 * The total length of the images that a detector captures once the state has been mutated. After
 * that, the detector stops, so that a correct state machine does not keep paying for it.
 */
const MAX_INSPECTED_LENGTH = 500_000;
/** The number of results that a detector inspects for a state without an image. */
const MAX_UNBOUNDED_INSPECTIONS = 8;
/** The names of properties that mark an object as a result, unless the state has them too. */
const RESULT_KEYS = new Set<unknown>(["ok", "success", "error", "result", "preview"]);

type Fields = Readonly<Record<string, unknown>>;
type Pair = readonly [unknown, unknown];
type Definition = Pick<StateMachine<object, never, unknown>, "initial" | "snapshot">;

/**
 * The evidence that a result is meant as the next state.
 *
 * - "strong": The state is unchanged, and the result is a changed copy of all of it.
 * - "weak": The result may be the next state, but a correct query can return the same value. For
 *   example, `state.filter(...)` either deletes items or searches for them.
 */
export type ReducerEvidence = "strong" | "weak";

/** Inspects the commands of one replica. Call `beforeApply` and `afterApply` for each. */
export class ReducerDetector {
  /** Whether any command may have changed the state. */
  hasMutated: boolean;
  readonly #definition: Definition;
  /** The state before the next command. Undefined before the first, and null after stopping. */
  #image: ValueImage | null | undefined;
  #inspectedLength = 0;
  #unboundedInspections = 0;

  /** @param hasMutated - True if the replica starts from a snapshot. */
  constructor(definition: Definition, hasMutated: boolean) {
    this.#definition = definition;
    this.hasMutated = hasMutated;
  }

  /** Records the state before a command. */
  beforeApply(state: object): void {
    if (this.#image === undefined) this.#image = captureImage(state);
  }

  /** Returns the evidence that `apply` has returned the next state, or null. Never throws. */
  afterApply(state: object, command: unknown, result: unknown): ReducerEvidence | null {
    const before = this.#image ?? null;
    if (before === null && this.hasMutated) return null;
    try {
      if (before !== null) return this.#compareImages(before, state, command, result);
      return this.#replacesInitialState(state, result) ? "weak" : null;
    } catch {
      // A getter or a function of the definition has thrown, which must not stop the replica.
      return null;
    }
  }

  #compareImages(
    before: ValueImage,
    state: object,
    command: unknown,
    result: unknown,
  ): ReducerEvidence | null {
    const image = captureImage(state);
    const isUnchanged = isSameImage(before, image);
    this.hasMutated ||= !isUnchanged;
    if (this.hasMutated) this.#inspectedLength += before.length;
    this.#image = this.#inspectedLength > MAX_INSPECTED_LENGTH ? null : image;
    const candidates = candidatesIn(state, result);
    // A change to a shallow copy reaches the state's nested objects, but not its other properties.
    const isPartlyApplied = (next: object): boolean =>
      sharesObject(state, next) && isChangedRecord(state, next);
    if (!isUnchanged) return image !== null && candidates.some(isPartlyApplied) ? "weak" : null;
    const changed = candidates.filter((next) => !isSameImage(image, captureImage(next)));
    // An image also shows that the result is finite.
    const isChangedCopy = (next: object): boolean =>
      captureImage(next) !== null &&
      (isChangedRecord(state, next) || this.#isExtendedCollection(state, next, command));
    if (changed.some(isChangedCopy)) return "strong";
    return !this.hasMutated && changed.some((next) => resembles(state, next)) ? "weak" : null;
  }

  /**
   * Reports whether a state that is too large for an image, or has instances of classes, is still
   * the initial one, although the result is a different state.
   */
  #replacesInitialState(state: object, result: unknown): boolean {
    const [next] = candidatesIn(state, result);
    if (next === undefined || this.#unboundedInspections++ >= MAX_UNBOUNDED_INSPECTIONS)
      return false;
    if (!resembles(state, next)) return false;
    const definition = this.#definition;
    const encode = (each: object): Uint8Array =>
      encodeValue("state", definition.snapshot ? [...definition.snapshot(each)] : each);
    const bytes = new Uint8Array(encode(state));
    this.hasMutated = Buffer.compare(bytes, encode(definition.initial())) !== 0;
    return !this.hasMutated && Buffer.compare(bytes, encode(next)) !== 0;
  }

  /** Reports whether `next` has all items of `state`, and further ones that come from `command`. */
  #isExtendedCollection(state: object, next: object, command: unknown): boolean {
    if (captureImage(command) === null) return false;
    const oldItems = new Set(itemsOf(state));
    const items = itemsOf(next);
    // Every result contains an empty state. That suffices only if no command has had an effect.
    if (oldItems.size === 0 && this.hasMutated) return false;
    const added = items.filter((item) => !oldItems.has(item));
    if (added.length === 0 || new Set(items).size - new Set(added).size < oldItems.size)
      return false;
    // A query may return the items of a list that are missing, which are all if the state is empty.
    const inputs = new Set(leavesOf(command, oldItems.size > 0));
    return added.every((item) => leavesOf(item, true).some((leaf) => inputs.has(leaf)));
  }
}

/**
 * Returns the parts of a result that have the class of the state, other than the state itself. A
 * reducer that also has a result returns `[state, result]` or `{ state, result }`.
 */
function candidatesIn(state: object, result: unknown): object[] {
  if (typeof result !== "object" || result === null || result === state) return [];
  const isPair = Array.isArray(result) && result.length === 2;
  const inner: unknown = isPair ? result[0] : (result as Fields)["state"];
  if (inner === state) return [];
  const name = classOf(state);
  return [inner, result].filter(
    (each): each is object =>
      classOf(each) === name &&
      (name !== "instance" || Object.getPrototypeOf(each) === Object.getPrototypeOf(state)),
  );
}

/** Reports whether `next` has every property of the plain object `state`, and differs in one. */
function isChangedRecord(state: object, next: object): boolean {
  if (classOf(state) !== "Object") return false;
  if (!Object.keys(state).every((key) => Object.hasOwn(next, key))) return false;
  const changed = changedProperties(state, next);
  if (changed.length === 0 || !changed.every(hasSameType)) return false;
  // A query may return some of the items under the same names. Unlike `{ ...state }`, it does not
  // also return the state's other objects.
  return (
    sharesObject(state, next) || !changed.some(([a, b]) => itemsOf(b).length < itemsOf(a).length)
  );
}

/** Reports whether `next`, which has the class of the state, could take the place of the state. */
function resembles(state: object, next: object): boolean {
  if (classOf(state) === "instance") return true;
  const oldKeys = new Set(entriesOf(state).map(([key]) => key));
  const entries = entriesOf(next);
  const added = entries.filter(([key]) => !oldKeys.has(key));
  const isOfResult = ([key, value]: Pair): boolean =>
    RESULT_KEYS.has(key) || (value ?? false) === false;
  if (added.some(isOfResult)) return false;
  if (classOf(state) !== "Object") return true;
  const changed = changedProperties(state, next);
  if (!changed.every(hasSameType)) return false;
  // A reducer returns all properties, or only some that it has changed, as for React's `setState`.
  if (added.length === 0) return changed.length > 0;
  return entries.length - added.length === oldKeys.size;
}

/** Returns the old and the new value of each property that both objects have, if those differ. */
function changedProperties(state: object, next: object): Pair[] {
  return Object.entries(state as Fields)
    .filter(([key]) => Object.hasOwn(next, key))
    .map(([key, old]): Pair => [old, (next as Fields)[key]])
    .filter(([a, b]) => a !== b && !isSameImage(captureImage(a), captureImage(b)));
}

function hasSameType([a, b]: Pair): boolean {
  return classOf(a) === classOf(b) || (a ?? null) === null || (b ?? null) === null;
}

/** Reports whether a property refers to the same object in both, as it does after a spread. */
function sharesObject(state: object, next: object): boolean {
  return Object.entries(next as Fields).some(
    ([key, value]) =>
      typeof value === "object" && value !== null && value === (state as Fields)[key],
  );
}

/** Returns the keys and values of an object or a collection. The keys of an array are indexes. */
function entriesOf(value: object): Pair[] {
  const name = classOf(value);
  const isKeyed = name === "Map" || name === "Set";
  return isKeyed ? [...(value as Map<unknown, unknown>).entries()] : Object.entries(value);
}

/**
 * Returns the elements of an array or a `Set`, or the keys of a `Map` or a plain object. It omits a
 * key whose value is falsy, such as null or 0, by which a query may report a missing key.
 */
function itemsOf(value: unknown): unknown[] {
  const name = classOf(value);
  if (name === "Array" || name === "Set") return [...(value as Iterable<unknown>)];
  if (name !== "Map" && name !== "Object") return [];
  return entriesOf(value as object).flatMap(([key, item]) => (item ? [key] : []));
}

/** Returns the text of every string and number in a value that has an image. */
function leavesOf(value: unknown, includesArrays: boolean): string[] {
  if (typeof value === "string" || typeof value === "number") return [String(value)];
  if (typeof value !== "object" || value === null) return [];
  if (Array.isArray(value) && !includesArrays) return [];
  return Object.values(value).flatMap((each) => leavesOf(each, includesArrays));
}
