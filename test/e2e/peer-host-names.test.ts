/**
 * Tests host names in `--peers`, with a DNS server that does not respond and with names that become
 * resolvable only later.
 */
import { describe, expect, it } from "vitest";
import { createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";

/** How long a lookup blocks. A write that waited for one would exceed `SEND_TIMEOUT`. */
const LOOKUP_SECONDS = 30;
const SEND_TIMEOUT = "15s";
/** How long the test sends entries while the nodes try to resolve the address of a stopped node. */
const SEND_DURATION_MS = 5_000;

describe.skipIf(noLanReason !== null)("host names in --peers", () => {
  it("do not delay appends if the DNS server does not respond", async () => {
    const [machine] = createLan(1) as [LanHost];
    machine.setHostNames({}, LOOKUP_SECONDS);
    await machine.bootstrap(3, "--peers", "lab-01.example,lab-02.example,lab-03.local");
    // The nodes resolve the host names repeatedly as long as a member is unreachable.
    await machine.node(3).stop();
    for (const endMs = performance.now() + SEND_DURATION_MS; performance.now() < endMs;) {
      const sent = await machine.run(["send", "-q", "an entry", "--timeout", SEND_TIMEOUT]);
      expect(sent).toMatchObject({ code: 0 });
    }
  });

  it("let nodes behind firewalls connect as soon as DNS starts to resolve the names", async () => {
    const [first, second] = createLan(2) as [LanHost, LanHost];
    for (const machine of [first, second]) {
      machine.dropUnsolicited();
      machine.setHostNames({});
    }
    const nodes = [
      first.up(1, "--size", "2", "--peers", "lab-02"),
      second.up(2, "--size", "2", "--peers", "lab-01"),
    ];
    await Promise.all(nodes.map((node) => node.waitForLine(/cannot resolve the peer "lab-0/)));
    for (const machine of [first, second])
      machine.setHostNames({ "lab-01": first.address, "lab-02": second.address });
    await Promise.all(nodes.map((node) => node.ready()));
  });
});
