/** Tests that `raft key cert` keeps the limits and the lifetime when it renews a certificate. */

import { X509Certificate } from "node:crypto";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { Authority } from "../../src/service/tls/authority.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";

const DAY_MS = 86_400_000;
const SHOP = ["--prefix", "/shöp/", "--read-only", "--lifetime", "30d"];
const SHOP_TERMS = { limits: "URI:raft:limits?prefix=/sh%c3%b6p/&read-only", days: 30 };
const DEFAULT_TERMS = { limits: undefined, days: expect.closeTo(3_650, -1) as number };

async function createIssuer() {
  const fixture = createFixture();
  const pathOf = (...names: string[]): string => join(fixture.directory, ...names);
  fixture.env["RAFT_KEY_FILE"] = pathOf("test.key");
  await fixture.mustRun(["key", "new"]);
  let count = 0;
  /** Issues a certificate into the directory "1", "2" and so on, and returns its terms. */
  const issue = async (name: string, ...flags: string[]) => {
    const out = pathOf(String(++count));
    await fixture.mustRun(["key", "cert", name, "--out", out, ...flags]);
    const { subjectAltName, validToDate } = new X509Certificate(
      readFileSync(join(out, `${name}.crt`)),
    );
    return {
      limits: subjectAltName,
      days: Math.round((validToDate.getTime() - Date.now()) / DAY_MS),
    };
  };
  /** Writes a certificate that does not state its lifetime, as 3.0.0 does. */
  const writeOld = async (days: number): Promise<string> => {
    const authority = await Authority.derive(new Uint8Array(32));
    const limits = { prefixes: ["/old/"], isReadOnly: false };
    const { cert } = await authority.issueClient("old", Date.now() + days * DAY_MS, limits);
    writeFileSync(pathOf("old.crt"), cert);
    return pathOf("old.crt");
  };
  return { fixture, pathOf, issue, writeOld };
}

describe("a renewed certificate", () => {
  it("keeps the terms of its name, until options replace them", async () => {
    const { issue } = await createIssuer();
    expect(await issue("shop", ...SHOP)).toEqual(SHOP_TERMS);
    expect(await issue("shop")).toEqual(SHOP_TERMS);
    expect(await issue("admin")).toEqual(DEFAULT_TERMS);
    expect(await issue("shop", "--lifetime", "2d")).toEqual({ ...SHOP_TERMS, days: 2 });
    expect(await issue("shop", "--all-keys")).toEqual({ limits: undefined, days: 2 });
    expect(await issue("shop")).toEqual({ limits: undefined, days: 2 });
  });

  it("stays within its prefixes if it is only made read-only", async () => {
    const { issue } = await createIssuer();
    await issue("shop", "--prefix", "/shöp/", "--lifetime", "30d");
    expect(await issue("shop", "--read-only")).toEqual(SHOP_TERMS);
    const { limits } = await issue("reader", "--read-only");
    expect(await issue("shop", "--read-only", "--all-keys")).toEqual({ limits, days: 30 });
  });

  it("gets the terms of --like on a machine that has no record", async () => {
    const { fixture, pathOf, issue } = await createIssuer();
    await issue("shop", ...SHOP);
    fixture.env["XDG_STATE_HOME"] = pathOf("other");
    expect(await issue("shop", "--like", pathOf("1", "shop.crt"))).toEqual(SHOP_TERMS);
    const { stdout, stderr } = await fixture.run(["key", "rotate"]);
    expect(stdout + stderr).toContain("key cert NAME --like OLD.crt --out DIR");
  });

  it("keeps the expiry of a certificate that does not state its lifetime", async () => {
    const { fixture, pathOf, issue, writeOld } = await createIssuer();
    const limits = "URI:raft:limits?prefix=/old/";
    expect(await issue("old", "--like", await writeOld(9))).toEqual({ limits, days: 9 });
    const like = ["--like", await writeOld(-1)];
    await expectFailure(
      fixture,
      ["key", "cert", "old", "--out", pathOf("x"), ...like],
      2,
      /--lifetime 1y/,
    );
    expect(await issue("old", ...like, "--lifetime", "5d")).toEqual({ limits, days: 5 });
  });

  it("is not issued if its limits are in doubt", async () => {
    const { fixture, pathOf, issue } = await createIssuer();
    await issue("shop", ...SHOP);
    const [name] = readdirSync(pathOf("state", "raft", ".certificates"));
    writeFileSync(pathOf("state", "raft", ".certificates", name!), "");
    const refusals: [string[], RegExp][] = [
      [[], /contains no certificate/],
      [["--read-only"], /contains no certificate/],
      [["--like", pathOf("1", "ca.crt")], /certificate of a CA/],
      [["--like", pathOf("1", "shop.key")], /contains no certificate/],
      [["--like", pathOf("missing.crt")], /does not exist/],
      [["--like", pathOf("1", "shop.crt"), "--read-only"], /--like copies the limits/],
      [["--all-keys", "--prefix", "/a/"], /contradicts/],
    ];
    for (const [flags, message] of refusals)
      await expectFailure(
        fixture,
        ["key", "cert", "shop", "--out", pathOf("x"), ...flags],
        2,
        message,
      );
    expect(existsSync(pathOf("x"))).toBe(false);
    expect(await issue("shop", ...SHOP)).toEqual(SHOP_TERMS);
  });
});
