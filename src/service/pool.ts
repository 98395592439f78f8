/** Divides a bounded resource of a server among its clients, and names them if it runs out. */

import { printable } from "../base/text.ts";
import type { CertifiedClient } from "./tls/clients.ts";

/**
 * The share of each pool that the name of a limited certificate may use. With a whole pool, it
 * could keep the other clients from watching, locking or renewing their leases.
 */
const LIMITED_SHARE = 1 / 4;

/** The client that occupies a part of a pool. */
export interface PoolUser {
  /** The words for the client in the log. Clients with the same label count as one user. */
  readonly label: string;
  /** True if the client may use only a share of each pool. */
  readonly isLimited: boolean;
  /** Writes to the log, at a limited rate, that a pool had no room for this client. */
  readonly report: (shortage: Shortage) => void;
}

/** The reason why a pool had no room for a client. */
export interface Shortage {
  /** "share" if only the client's own share is full. */
  readonly scope: "pool" | "share";
  /** What the pool counts, such as "watches". */
  readonly unit: string;
  /** The size of the pool or the share. */
  readonly limit: number;
  /** The label of the largest user of the pool or the share, and the amount that it holds. */
  readonly user: string;
  readonly held: number;
}

/** Stands in for an undefined user, which is the server itself or a client in the same process. */
const SERVER: PoolUser = { label: "the server", isLimited: false, report: () => {} };

/** Returns the user for a client: the name in its certificate, or else its IP address. */
export function poolUserOf(
  certified: Pick<CertifiedClient, "name" | "limits"> | null,
  address: string,
  report: PoolUser["report"],
): PoolUser {
  if (certified === null) return { label: `the address ${address}`, isLimited: false, report };
  const isLimited = certified.limits !== null;
  const label = `the ${isLimited ? "limited " : ""}certificate "${printable(certified.name)}"`;
  return { label, isLimited, report };
}

/** Returns the words after "a client" in the log, with a remedy on a second line. */
export function describeShortage({ scope, unit, limit, user, held }: Shortage): string {
  return scope === "share"
    ? `has reached the share of ${user}, which holds ${held} of at most ${limit} ${unit}\nCheck the program for a leak. If several programs use this name, give each a name of its own.`
    : `has reached the server's limit of ${limit} ${unit}. The largest user is ${user}, with ${held}\nCheck that program for a leak, or for too many requests at once.`;
}

/**
 * Counts how much of a resource each user holds. A limited user has room up to its share, and any
 * other user up to the capacity.
 *
 * A caller may add more than there is room for, such as a response that already exists. What a
 * limited user holds beyond its share takes no room from the others.
 */
export class Pool {
  readonly capacity: number;
  readonly #unit: string;
  /** The amount of each user that holds any, by its label. */
  readonly #held = new Map<string, number>();
  #used = 0;

  /** @param unit - What the pool counts, as it follows a number in the log, such as "watches". */
  constructor(capacity: number, unit: string) {
    this.capacity = capacity;
    this.#unit = unit;
  }

  /** The amount that counts toward the capacity. */
  get used(): number {
    return this.#used;
  }

  /** Returns the most that a user may hold. */
  limitOf(user: PoolUser = SERVER): number {
    return user.isLimited ? Math.ceil(this.capacity * LIMITED_SHARE) : this.capacity;
  }

  /** Returns the amount for which a user still has room. It is 0 or less if there is none. */
  roomOf(user: PoolUser = SERVER): number {
    return Math.min(this.limitOf(user) - this.#heldBy(user), this.capacity - this.#used);
  }

  /** Returns the limit that a further `amount` would exceed, or null if there is room for it. */
  findExceeded(user: PoolUser | undefined, amount: number): Shortage["scope"] | null {
    if (user?.isLimited && this.#heldBy(user) + amount > this.limitOf(user)) return "share";
    return this.#used + amount > this.capacity ? "pool" : null;
  }

  /** Reports whether there is room for a further `amount`. If not, logs the largest user. */
  hasRoom(user: PoolUser | undefined, amount: number): boolean {
    const scope = this.findExceeded(user, amount);
    if (scope !== null) user?.report(this.#shortageOf(user, scope));
    return scope === null;
  }

  /** Adds an integer to the amount that a user holds, even if there is no room for it. */
  add(user: PoolUser | undefined, amount: number): void {
    if (amount === 0) return;
    const holder = user ?? SERVER;
    const before = this.#heldBy(holder);
    const after = before + amount;
    if (after === 0) this.#held.delete(holder.label);
    else this.#held.set(holder.label, after);
    const counted = holder.isLimited ? this.limitOf(holder) : Infinity;
    this.#used += Math.min(after, counted) - Math.min(before, counted);
  }

  /** Reverses {@link add}. */
  remove(user: PoolUser | undefined, amount: number): void {
    this.add(user, -amount);
  }

  /** Removes what all users hold. */
  clear(): void {
    this.#held.clear();
    this.#used = 0;
  }

  #heldBy({ label }: PoolUser): number {
    return this.#held.get(label) ?? 0;
  }

  #shortageOf(refused: PoolUser, scope: Shortage["scope"]): Shortage {
    let [user, held] = [refused.label, this.#heldBy(refused)];
    if (scope === "pool")
      for (const [label, amount] of this.#held) if (amount > held) [user, held] = [label, amount];
    const limit = scope === "pool" ? this.capacity : this.limitOf(refused);
    return { scope, unit: this.#unit, limit, user, held };
  }
}
