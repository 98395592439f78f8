/** Tests that `raft key cert` keeps the limits and the lifetime when it renews a certificate. */

import { X509Certificate } from "node:crypto";
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { Authority } from "../../src/service/tls/authority.ts";
import { authoritySecrets } from "../../src/service/tls/credentials.ts";
import { parseKeyFile } from "../../src/network/transport/key-file.ts";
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
  /** Expects a usage error, and that no file is written. */
  const expectRefusal = async (message: RegExp, name: string, ...flags: string[]) => {
    await expectFailure(fixture, ["key", "cert", name, "--out", pathOf("x"), ...flags], 2, message);
    expect(existsSync(pathOf("x"))).toBe(false);
  };
  /** Creates the key of a second cluster with the same name, and returns the option to use it. */
  const createStaging = async (): Promise<string[]> => {
    const flags = ["--key-file", pathOf("staging.key")];
    await fixture.mustRun(["key", "new", ...flags]);
    return flags;
  };
  return { fixture, pathOf, issue, writeOld, expectRefusal, createStaging };
}

describe("a renewed certificate", () => {
  it("keeps the terms of its name, until options replace them", async () => {
    const { issue } = await createIssuer();
    expect(await issue("shop", ...SHOP)).toEqual(SHOP_TERMS);
    expect(await issue("shop")).toEqual(SHOP_TERMS);
    expect(await issue("admin", "--all-keys")).toEqual(DEFAULT_TERMS);
    expect(await issue("shop", "--lifetime", "2d")).toEqual({ ...SHOP_TERMS, days: 2 });
    expect(await issue("shop", "--all-keys")).toEqual({ limits: undefined, days: 2 });
    expect(await issue("shop")).toEqual({ limits: undefined, days: 2 });
  });

  it("stays within its prefixes if it is only made read-only", async () => {
    const { issue } = await createIssuer();
    await issue("shop", "--prefix", "/shöp/", "--lifetime", "30d");
    expect(await issue("shop", "--read-only")).toEqual(SHOP_TERMS);
    const { limits } = await issue("reader", "--all-keys", "--read-only");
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

  it("needs its keys stated on a machine that has no record", async () => {
    const { fixture, pathOf, issue, expectRefusal } = await createIssuer();
    await issue("shop", ...SHOP);
    fixture.env["XDG_STATE_HOME"] = pathOf("other");
    for (const flags of [[], ["--read-only"], ["--read-write"], ["--lifetime", "1d"]])
      await expectRefusal(/no record[^]*--like OLD.crt/, "shop", ...flags);
    expect(await issue("shop", ...SHOP)).toEqual(SHOP_TERMS);
  });

  it("ignores the record of a name that differs only in case", async () => {
    const { pathOf, issue, expectRefusal } = await createIssuer();
    await issue("admin", "--all-keys");
    // Imitate a file system that ignores case.
    const records = pathOf("state", "raft", ".certificates");
    const [file = ""] = readdirSync(records);
    copyFileSync(join(records, file), join(records, file.replace("+admin", "+Admin")));
    await expectRefusal(/no record/, "Admin");
  });

  it("stays read-only, unless an option allows writing", async () => {
    const { issue, expectRefusal } = await createIssuer();
    const limitsOf = async (...flags: string[]) => (await issue("shop", ...flags)).limits;
    const both = ["--prefix", "a/", "--prefix", "b/"];
    const writable = "URI:raft:limits?prefix=a/&prefix=b/";
    await issue("shop", "--prefix", "a/", "--read-only");
    await expectRefusal(/is read-only[^]*--read-write/, "shop", ...both);
    expect(await limitsOf(...both, "--read-only")).toBe(`${writable}&read-only`);
    expect(await limitsOf("--read-write")).toBe(writable);
    expect(await limitsOf("--prefix", "c/")).toBe("URI:raft:limits?prefix=c/");
    expect(await limitsOf("--all-keys", "--read-only")).toBe("URI:raft:limits?read-only");
    await expectRefusal(/is read-only/, "shop", ...both);
    expect(await limitsOf(...both, "--read-write")).toBe(writable);
  });

  it("copies nothing from another name's file", async () => {
    const { pathOf, issue, expectRefusal } = await createIssuer();
    await issue("admin", "--all-keys");
    await issue("monitor", "--all-keys", "--read-only");
    await issue("shop", ...SHOP);
    for (const file of ["1/admin.crt", "2/monitor.crt", "3/shop.crt"])
      await expectRefusal(/belongs to another name/, "new", "--like", pathOf(file));
    await expectRefusal(/belongs to another name/, "admin", "--like", pathOf("3", "shop.crt"));
    expect(await issue("admin", "--like", pathOf("1", "admin.crt"))).toEqual(DEFAULT_TERMS);
  });

  it("copies no file that allows more than the record", async () => {
    const { pathOf, issue, expectRefusal } = await createIssuer();
    const like = (out: string) => ["--like", pathOf(out, "shop.crt")];
    await issue("shop", "--all-keys", "--read-only");
    await issue("shop", "--prefix", "a/", "--read-write");
    await issue("shop", "--prefix", "a", "--read-only");
    await issue("shop", "--prefix", "a/", "--prefix", "b/", "--read-only");
    const narrower = await issue("shop", "--prefix", "a/b/", "--read-only");
    await issue("shop", "--prefix", "a/", "--read-only");
    for (const out of ["1", "2", "3", "4"])
      await expectRefusal(/allows more than your latest/, "shop", ...like(out));
    expect(await issue("shop", ...like("5"))).toEqual(narrower);
  });

  it("gets all keys from no file or record of another cluster key", async () => {
    const { fixture, pathOf, issue, expectRefusal, createStaging } = await createIssuer();
    const staging = await createStaging();
    await issue("admin", "--all-keys", ...staging);
    await issue("monitor", "--all-keys", "--read-only", ...staging);
    const refusal = /allows all keys and is not from this cluster key/;
    for (const name of ["admin", "monitor"])
      for (const flags of [[], ["--read-only"], ["--read-write"]])
        await expectRefusal(refusal, name, ...flags);
    expect(await issue("admin", "--all-keys")).toEqual(DEFAULT_TERMS);
    fixture.env["XDG_STATE_HOME"] = pathOf("other");
    await expectRefusal(refusal, "admin", "--like", pathOf("1", "admin.crt"));
    await expectRefusal(refusal, "monitor", "--like", pathOf("2", "monitor.crt"));
  });

  it("gets the prefix / only from a certificate of this cluster key", async () => {
    const { pathOf, issue, expectRefusal, createStaging } = await createIssuer();
    const parsed = parseKeyFile(readFileSync(pathOf("test.key"), "utf8"));
    if (!parsed.ok) throw new Error("the key file is invalid");
    const authority = await Authority.derive(authoritySecrets(parsed.key)[0]!);
    const limits = { prefixes: ["/"], isReadOnly: false };
    const { cert } = await authority.issueClient("app", Date.now() + DAY_MS, limits);
    writeFileSync(pathOf("app.crt"), cert);
    const like = ["--like", pathOf("app.crt")];
    await expectRefusal(/all keys under "\/"/, "app", ...like, ...(await createStaging()));
    expect(await issue("app", ...like)).toEqual({ limits: "URI:raft:limits?prefix=/", days: 1 });
  });

  it("follows its own cluster's record if another cluster has the same name", async () => {
    const { pathOf, issue, expectRefusal, createStaging } = await createIssuer();
    const staging = await createStaging();
    await issue("shop", ...SHOP);
    const wide = ["--prefix", "/shöp/", "--prefix", "/billing/", "--read-write"];
    const stagingTerms = await issue("shop", ...wide, ...staging);
    await expectRefusal(/allows more/, "shop", "--like", pathOf("2", "shop.crt"));
    await expectRefusal(/is read-only/, "shop", "--prefix", "/shöp/");
    expect(await issue("shop")).toEqual(SHOP_TERMS);
    expect(await issue("shop", ...staging)).toEqual(stagingTerms);
  });

  it("gets all keys from the previous key only until the rotation ends", async () => {
    const { fixture, pathOf, issue, expectRefusal } = await createIssuer();
    for (const name of ["early", "late"]) await issue(name, "--all-keys");
    await issue("shop", ...SHOP);
    await fixture.mustRun(["key", "rotate"]);
    expect(await issue("early", "--like", pathOf("1", "early.crt"))).toEqual(DEFAULT_TERMS);
    const unfinished = readFileSync(pathOf("test.key"), "utf8");
    writeFileSync(pathOf("test.key"), unfinished.replaceAll(/^previous.*\n/gm, ""));
    expect(await issue("early")).toEqual(DEFAULT_TERMS);
    expect(await issue("shop")).toEqual(SHOP_TERMS);
    await expectRefusal(/retired cluster key[^]*--all-keys/, "late");
  });

  it("keeps the limits from a rotation that the user has abandoned", async () => {
    const { fixture, pathOf, issue, expectRefusal } = await createIssuer();
    await issue("shop", "--all-keys");
    const before = readFileSync(pathOf("test.key"));
    await fixture.mustRun(["key", "rotate"]);
    await issue("shop", ...SHOP);
    writeFileSync(pathOf("test.key"), before);
    await expectRefusal(/allows more/, "shop", "--like", pathOf("1", "shop.crt"));
    expect(await issue("shop")).toEqual(SHOP_TERMS);
  });

  it("is not issued with narrower limits that cannot be recorded", async () => {
    const { fixture, pathOf, issue, createStaging } = await createIssuer();
    const json = await fixture.mustRun(["key", "cert", "shop", "--all-keys", "--json"]);
    const { caFingerprint } = JSON.parse(json) as { caFingerprint: string };
    // A directory blocks the write even for root, which ignores permissions.
    const records = pathOf("state", "raft", ".certificates");
    mkdirSync(join(records, `${readdirSync(records)[0]}.${caFingerprint}`));
    const staging = await createStaging();
    const args = ["key", "cert", "shop", "--out", pathOf("x"), ...SHOP, ...staging];
    await expectFailure(fixture, args, 8, /cannot record the new limits/);
    expect(readdirSync(pathOf("x"))).toEqual(["ca.crt"]);
    expect(await issue("shop", "--all-keys", ...staging)).toEqual(DEFAULT_TERMS);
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
    const { pathOf, issue, expectRefusal } = await createIssuer();
    await issue("shop", ...SHOP);
    const [name] = readdirSync(pathOf("state", "raft", ".certificates"));
    writeFileSync(pathOf("state", "raft", ".certificates", name!), "");
    const refusals: [string[], RegExp][] = [
      [[], /contains no certificate/],
      [["--read-only"], /contains no certificate/],
      [["--prefix", "/a/"], /contains no certificate/],
      [["--like", pathOf("1", "shop.crt")], /contains no certificate[^]*To replace that record/],
      [["--read-only", "--read-write"], /contradicts/],
      [["--like", pathOf("1", "shop.crt"), "--read-write"], /--like copies the limits/],
      [["--like", pathOf("1", "ca.crt")], /certificate of a CA/],
      [["--like", pathOf("1", "shop.key")], /contains no certificate/],
      [["--like", pathOf("missing.crt")], /does not exist/],
      [["--like", pathOf("1", "shop.crt"), "--read-only"], /--like copies the limits/],
      [["--all-keys", "--prefix", "/a/"], /contradicts/],
    ];
    for (const [flags, message] of refusals) await expectRefusal(message, "shop", ...flags);
    expect(await issue("shop", ...SHOP)).toEqual(SHOP_TERMS);
  });
});
