/** Builds partial fakes that the compiler still checks. */

/** A value with any subset of the members of `T`, at any depth, including in return values. */
export type Stub<T> = T extends (...args: infer Args) => infer Result
  ? (...args: Args) => [Result] extends [void] ? unknown : Stub<Result>
  : T extends Uint8Array | ReadonlyMap<unknown, unknown> | ReadonlySet<unknown> | Promise<unknown>
    ? T
    : T | { readonly [Key in keyof T]?: Stub<T[Key]> };

/**
 * Treats `members` as a complete `T`. Unlike a cast, this checks the name and the type of each
 * member that is present. The code under test fails if it calls a method that is absent.
 */
export function stub<T>(members: NoInfer<Stub<T>>): T {
  return members as T;
}
