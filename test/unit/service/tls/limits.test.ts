/** Tests how the limits of a client are written into its certificate. */

import * as fc from "fast-check";
import { X509Certificate } from "node:crypto";
import { describe, expect, it } from "vitest";
import { systemClock } from "../../../../src/base/os/clock.ts";
import { Authority } from "../../../../src/service/tls/authority.ts";
import { CallLog, type CallReport } from "../../../../src/service/tls/clients.ts";
import { type AccessLimits, parseLimits } from "../../../../src/service/tls/limits.ts";
import { REPORT_INTERVAL_MS } from "../../../../src/service/report-limiter.ts";

const authority = await Authority.derive(new Uint8Array(32));

async function issue(name: string, limits: AccessLimits | null): Promise<X509Certificate> {
  return new X509Certificate((await authority.issueClient(name, Date.now(), limits)).cert);
}

describe("the limits in a certificate", () => {
  it("survive for prefixes of any bytes", async () => {
    const byte = fc.oneof(
      fc.constantFrom("&", "%", "=", ",", '"', "\\", " ", "#", "?"),
      fc.nat(255).map((code) => String.fromCharCode(code)),
    );
    const prefixes = fc.array(fc.string({ unit: byte, minLength: 1 }), { minLength: 1 });
    const property = fc.property(prefixes, fc.boolean(), async (list, isReadOnly) => {
      const limits = { prefixes: list, isReadOnly };
      expect(parseLimits((await issue("app", limits)).subjectAltName)).toEqual(limits);
    });
    await fc.assert(property, { numRuns: 40 });
  });

  it("are absent from a certificate with other names", () => {
    expect(parseLimits(undefined)).toBeNull();
    expect(parseLimits("DNS:raft, URI:spiffe://raft/app")).toBeNull();
    expect(parseLimits("DNS:a, URI:raft:limits?read-only")).toEqual({
      prefixes: [""],
      isReadOnly: true,
    });
  });

  it.each([
    "URI:raft:limits?",
    "URI:raft:limits?prefix=",
    "URI:raft:limits?prefix=%4",
    "URI:raft:limits?prefix=/a/&readonly",
    "URI:raft:limit?prefix=/a/",
    "URI:raft-limits?prefix=/a/",
    "URI:rafts:limit?prefix=/a/",
    "URI:RAFT:limits?prefix=/a/",
    'URI:"raft:limits?prefix=/a,b/"',
    "DNS:raft:limits?prefix=/a/",
    "URI:raft:limits?prefix=/a/, URI:raft:limits?prefix=/b/",
  ])("allow no key if they are written as %s", (names) => {
    expect(parseLimits(names)).toEqual({ prefixes: [], isReadOnly: true });
  });
});

describe("CallLog", () => {
  it("counts the frequent calls of one certificate without hiding those of another", async () => {
    let nowMs = 0;
    const reports: CallReport[] = [];
    const log = new CallLog({ ...systemClock, monotonicMs: () => nowMs }, (report) =>
      reports.push(report),
    );
    const [busy, quiet] = [
      log.identify(await issue("busy", null), "a"),
      log.identify(await issue("quiet", null), "b"),
    ];
    for (const client of [busy, busy, busy, quiet])
      client.report("destructive", "key", () => "asked");
    nowMs = REPORT_INTERVAL_MS;
    log.flush();
    expect(reports.map(({ name, count }) => `${name} ${count}`)).toEqual([
      "busy 1",
      "quiet 1",
      "busy 2",
    ]);
  });
});
