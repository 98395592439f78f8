/** Names instead of addresses: a name server that is silent, and names that are known only
 *  later. */
import { describe, expect, it } from "vitest";
import { lan, type Machine, noLanReason } from "./lan.ts";

/** Longer than a silent name server is asked for one name. */
const silentMs = 5_000;
/** An entry takes a few milliseconds; one that waits behind a look-up takes four seconds. */
const sendMsMax = 2_500;

describe.skipIf(noLanReason !== null)("with --peers NAME", () => {
  it("a silent name server holds up no entry and deposes no leader", async () => {
    const [machine] = lan(1) as [Machine];
    machine.know({});
    await machine.founded(3, "--peers", "lab-01.example,lab-02.example,lab-03.local");
    // While somebody is missing, names are looked up again and again.
    await machine.node(3).stop();
    await machine.must(["send", "the first without node 3"]);
    let slowestMs = 0;
    for (const endMs = performance.now() + silentMs; performance.now() < endMs;) {
      const { elapsedMs, code } = await machine.run(["send", "-q", "an entry"]);
      expect(code).toBe(0);
      slowestMs = Math.max(slowestMs, elapsedMs);
    }
    expect(slowestMs).toBeLessThan(sendMsMax);
  });

  it("nodes behind firewalls meet as soon as the names are known", async () => {
    const [one, two] = lan(2) as [Machine, Machine];
    for (const machine of [one, two]) {
      machine.dropUnasked();
      machine.know({});
    }
    const nodes = [
      one.up(1, "--size", "2", "--peers", "lab-02"),
      two.up(2, "--size", "2", "--peers", "lab-01"),
    ];
    await Promise.all(nodes.map((node) => node.waitForLine(/no IPv4 address is known for lab-0/)));
    for (const machine of [one, two])
      machine.know({ "lab-01": one.address, "lab-02": two.address });
    await Promise.all(nodes.map((node) => node.ready()));
  });
});
