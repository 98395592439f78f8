/**
 * Chooses the handshake that a full port closes. Every new connection at such a port needs one
 * choice, and no budget limits that time, so the choice must not examine all handshakes.
 */

/**
 * The handshakes of a port, grouped by the address of their client.
 *
 * The victim is the newest handshake of the host that has the most. A host that floods the port
 * thus loses its own connections first. Its older handshakes are nearer to their end, and closing
 * them would leave their time charged to the host as a failure.
 *
 * Of several such hosts, the one that has had this number for the longest time loses. Otherwise,
 * idle connections from many addresses, one from each, would keep out every new client.
 */
export class EvictionOrder<Handshake> {
  /** The handshakes by host, oldest first. A host without handshakes has no entry. */
  readonly #byHost = new Map<string, Handshake[]>();
  /**
   * The hosts that have N handshakes, at index N - 1, in the order in which they reached that
   * number. The last set is never empty.
   */
  readonly #hostsByCount: Set<string>[] = [];

  /** Adds a new handshake with a client at `host`. */
  add(host: string, handshake: Handshake): void {
    const handshakes = this.#byHost.getOrInsert(host, []);
    handshakes.push(handshake);
    this.#moveHost(host, handshakes.length - 1, handshakes.length);
  }

  /** Reverses one earlier call of `add`. */
  remove(host: string, handshake: Handshake): void {
    const handshakes = this.#byHost.get(host)!;
    // Search from the end, where a victim is.
    handshakes.splice(handshakes.lastIndexOf(handshake), 1);
    if (handshakes.length === 0) this.#byHost.delete(host);
    this.#moveHost(host, handshakes.length + 1, handshakes.length);
  }

  /** Returns the handshake to close next, which may be the one just added. There must be one. */
  victim(): Handshake {
    const [host] = this.#hostsByCount.at(-1)!;
    return this.#byHost.get(host!)!.at(-1)!;
  }

  /** Records that the number of a host's handshakes has changed by one. */
  #moveHost(host: string, oldCount: number, newCount: number): void {
    const hostsByCount = this.#hostsByCount;
    if (oldCount > 0) hostsByCount[oldCount - 1]!.delete(host);
    if (newCount > 0) (hostsByCount[newCount - 1] ??= new Set()).add(host);
    if (hostsByCount.at(-1)!.size === 0) hostsByCount.pop();
  }
}
