/** Counts connections by client address, so that a full port can find the source of a flood. */

/** The number of connections from each IP address. An address without any uses no memory. */
export class ConnectionCounts {
  readonly #counts = new Map<string, number>();

  /** The count of each address that has at least one connection. */
  get byHost(): ReadonlyMap<string, number> {
    return this.#counts;
  }

  /** Counts a new connection from `host`. */
  add(host: string): void {
    this.#counts.set(host, (this.#counts.get(host) ?? 0) + 1);
  }

  /** Reverses one earlier call of `add`. */
  remove(host: string): void {
    const count = this.#counts.get(host)! - 1;
    if (count === 0) this.#counts.delete(host);
    else this.#counts.set(host, count);
  }
}
