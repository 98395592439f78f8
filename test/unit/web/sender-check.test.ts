/** Tests which requests the page's server accepts with and without `--proxy-origin`. */

import { describe, expect, it } from "vitest";
import { parseOrigin } from "../../../src/cli/args/values.ts";
import { PAGE_ORIGIN_HEADER } from "../../../src/web/portable/api.ts";
import { checkSender } from "../../../src/web/sender-check.ts";

const PROXY = "https://hub.example:8443";

function check(headers: Record<string, string>, proxyOrigin: string | null): string | null {
  return checkSender(new Headers({ host: "127.0.0.1:8100", ...headers }), "lab-1", proxyOrigin);
}

describe("checkSender", () => {
  it.each<Record<string, string>>([
    { origin: PROXY },
    { [PAGE_ORIGIN_HEADER]: PROXY },
    { host: "hub.example" },
    { host: "hub.example:8443", origin: PROXY, "x-forwarded-for": "203.0.113.9" },
  ])("accepts %j only if the option names the proxy", (headers) => {
    expect(check(headers, PROXY)).toBeNull();
    for (const other of [null, "https://other.example"])
      expect(check(headers, other)).toContain("--proxy-origin");
  });

  it.each<Record<string, string>>([
    { origin: "https://hub.example" },
    { origin: "null" },
    { host: "hub.example:8443", origin: "http://hub.example:8443" },
    { host: "hub.example.evil.example" },
    { host: "evil.example", [PAGE_ORIGIN_HEADER]: PROXY },
    { origin: "https://evil.example", [PAGE_ORIGIN_HEADER]: PROXY },
    { host: "hub.example", "sec-fetch-site": "same-site" },
  ])("rejects %j despite the option", (headers) => {
    expect(check(headers, PROXY)).toContain("Access is denied");
  });

  it("still accepts the page at its local address", () => {
    expect(check({ origin: "http://127.0.0.1:8100" }, PROXY)).toBeNull();
  });
});

describe("parseOrigin", () => {
  it("returns the form that a browser sends", () => {
    expect(parseOrigin("https://Hub.example:443/")).toEqual({
      ok: true,
      value: "https://hub.example",
    });
  });

  it.each(["*", "null", "hub:80", "https://*.example", `${PROXY}/raft`])("rejects %s", (text) => {
    expect(parseOrigin(text).ok).toBe(false);
  });
});
