/** Tests the budget of handshakes in virtual time, with steps whose cost the test chooses. */

import { describe, expect, it } from "vitest";
import type { Clock } from "../../../../src/base/os/clock.ts";
import { BUDGET_MS, HandshakeBudget } from "../../../../src/service/tls/handshake-budget.ts";

const SMALL = 1_000;
const LARGE = 16_000;
const ATTACK_MS = 60_000;
const COSTLY_STEP_MS = 50;

/** A port with a budget, whose clock advances only in steps and between timers. */
class Port {
  nowMs = 0;
  /** The time that the attackers' steps have taken. */
  attackMs = 0;
  /** The longest time for which one callback has held the event loop. */
  longestStallMs = 0;
  readonly #timers = new Set<{ dueMs: number; run: () => void }>();
  readonly clock: Clock = {
    monotonicMs: () => this.nowMs,
    wallMs: () => this.nowMs,
    defer: (run) => void this.clock.after(0, run),
    after: (delayMs, run) => {
      const timer = { dueMs: this.nowMs + delayMs, run };
      this.#timers.add(timer);
      return () => void this.#timers.delete(timer);
    },
  };
  readonly #budget = new HandshakeBudget(this.clock);

  runUntil(isDone: () => boolean): void {
    while (!isDone()) {
      const timer = [...this.#timers].reduce((a, b) => (b.dueMs < a.dueMs ? b : a));
      this.#timers.delete(timer);
      const startMs = (this.nowMs = Math.max(this.nowMs, timer.dueMs));
      timer.run();
      this.longestStallMs = Math.max(this.longestStallMs, this.nowMs - startMs);
    }
  }

  /** Keeps 100 costly handshakes waiting, none of which ever ends. */
  attack(hostOf: (count: number) => string, bytes = LARGE): void {
    let count = 0;
    const start = (): void =>
      this.#budget.enqueue(this.#budget.open(hostOf(count++)), bytes, () => {
        this.nowMs += COSTLY_STEP_MS;
        this.attackMs += COSTLY_STEP_MS;
        start();
      });
    for (let waiting = 0; waiting < 100; waiting++) start();
    this.runUntil(() => this.nowMs >= ATTACK_MS);
  }

  /** Returns the time that honest clients need to connect at once, in two steps of 1 ms each. */
  connect(host: string, clients = 1, bytes = SMALL, roundTripMs = 1): number {
    const startMs = this.nowMs;
    let admitted = 0;
    for (let count = 0; count < clients; count++) {
      const attempt = this.#budget.open(host);
      const finish = (): void => {
        this.nowMs++;
        admitted++;
        this.#budget.refund(attempt);
      };
      this.#budget.enqueue(attempt, SMALL, () => {
        this.nowMs++;
        this.clock.after(roundTripMs, () => this.#budget.enqueue(attempt, bytes, finish));
      });
    }
    this.runUntil(() => admitted === clients || this.nowMs > startMs + ATTACK_MS);
    return this.nowMs - startMs;
  }
}

describe("HandshakeBudget", () => {
  it.each([
    ["one address", () => "attacker", 1 / 8],
    ["ten addresses", (count: number) => `attacker ${count % 10}`, 1 / 4],
    ["ever new addresses", (count: number) => `attacker ${count}`, 1 / 4],
  ])("limits the time of %s, and still admits a known client", (_, hostOf, share) => {
    const port = new Port();
    port.connect("client");
    port.attack(hostOf);
    expect(port.attackMs).toBeLessThan(share * ATTACK_MS + BUDGET_MS);
    expect(port.longestStallMs).toBeCloseTo(COSTLY_STEP_MS);
    expect(port.connect("client", 100)).toBeLessThan(1_000);
  });

  it.each([1, 10])("admits a new address during an attack from %i others", (hosts) => {
    const port = new Port();
    port.attack((count) => `attacker ${count % hosts}`, SMALL);
    expect(port.connect("client")).toBeLessThan(500);
  });

  it("admits a small handshake from the address of an attack with large ones", () => {
    const port = new Port();
    port.attack(() => "shared");
    expect(port.connect("shared")).toBeLessThan(100);
  });

  it.each([SMALL, LARGE])("does not slow 1,000 honest handshakes of %i bytes", (bytes) => {
    // Each reply takes so long that the first steps alone would exceed the address's budget.
    expect(new Port().connect("client", 1_000, bytes, 600)).toBeLessThan(3_500);
  });
});
