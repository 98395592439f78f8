/**
 * Tests the safety checks that depend on addresses, on machines that have only IPv6. Code that
 * assumes IPv4 disables such a check without any error, so the gate runs this file.
 */
import { randomBytes } from "node:crypto";
import { describe, expect, it } from "vitest";
import { setUp } from "../runner/retry.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import {
  bootstrapLan,
  createIpv6Lan,
  noLanReason,
  waitForSavedAddresses,
} from "../support/e2e/lan-fixture.ts";
import { hideLock, IN_USE, shareHome } from "../support/e2e/shared-home.ts";

describe.skipIf(noLanReason !== null)("an IPv6 cluster without a key", () => {
  it("limits its datagrams, its administrators, the use of its data and its recovery", async () => {
    const machines = createIpv6Lan(4);
    const outsider = machines.pop()!;
    const { leader, others } = await setUp(bootstrapLan(machines, "--listen", "::"));
    const [member] = others;

    // The LAN drops fragments, so this entry arrives only in datagrams that fit the MTU.
    const entry = randomBytes(50_000).toString("hex");
    await outsider.mustRun(["send", "-"], { stdin: entry });
    expect(await member.mustRun(["log", "--raw"])).toBe(`${entry}\n`);

    // The outsider is in the same /64 as the members.
    const retention = ["retention", "30GB", "--yes", "--timeout", "20s"];
    await expectFailure(outsider, retention, 8, /only from a machine that runs one of its members/);
    await member.mustRun(retention);

    hideLock(leader, leader.id);
    const up = ["up", "--id", String(leader.id), "--listen", "::"];
    await expectFailure(outsider, up, 8, IN_USE, shareHome(leader, outsider));

    await waitForSavedAddresses(member);
    await member.node(member.id).stop();
    const recover = ["recover", "--yes", "--timeout", "1s"];
    // A machine on another network does not receive the announcements of the leader.
    member.dropMulticastAndBroadcast();
    member.changeAddress("10.77.0.9");
    await expectFailure(member, recover, 8, /cannot recover: .*no IPv6 address/);
    // This prefix differs from that of the members only in its last bit.
    member.addAddress("2001:db8:0:1::9");
    await expectFailure(member, recover, 8, /2001:db8:0:1::9\) is not on the same network/);
  });
});
