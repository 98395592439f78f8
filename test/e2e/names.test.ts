/** Names instead of addresses: a name server that is silent, and names that are known only
 *  later. */
import { describe, expect, it } from "vitest";
import { lan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";

/** How long a lookup blocks. A write that waited for one would exceed `SEND_TIMEOUT`. */
const LOOKUP_SECONDS = 30;
const SEND_TIMEOUT = "15s";
/** How long entries are sent while the nodes try to look up the missing node. */
const SENDING_MS = 5_000;

describe.skipIf(noLanReason !== null)("with --peers NAME", () => {
  it("a silent name server holds up no entry and deposes no leader", async () => {
    const [machine] = lan(1) as [LanHost];
    machine.setHostNames({}, LOOKUP_SECONDS);
    await machine.bootstrap(3, "--peers", "lab-01.example,lab-02.example,lab-03.local");
    // While somebody is missing, names are looked up again and again.
    await machine.node(3).stop();
    for (const endMs = performance.now() + SENDING_MS; performance.now() < endMs;) {
      const sent = await machine.run(["send", "-q", "an entry", "--timeout", SEND_TIMEOUT]);
      expect(sent).toMatchObject({ code: 0 });
    }
  });

  it("nodes behind firewalls meet as soon as the names are known", async () => {
    const [one, two] = lan(2) as [LanHost, LanHost];
    for (const machine of [one, two]) {
      machine.dropUnsolicited();
      machine.setHostNames({});
    }
    const nodes = [
      one.up(1, "--size", "2", "--peers", "lab-02"),
      two.up(2, "--size", "2", "--peers", "lab-01"),
    ];
    await Promise.all(
      nodes.map((node) => node.waitForLine(/cannot resolve the --peers host "lab-0/)),
    );
    for (const machine of [one, two])
      machine.setHostNames({ "lab-01": one.address, "lab-02": two.address });
    await Promise.all(nodes.map((node) => node.ready()));
  });
});
