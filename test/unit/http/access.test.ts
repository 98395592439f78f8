/** Tests which requests the HTTP gateway accepts, with and without a bearer token. */

import { describe, expect, it } from "vitest";
import { checkAccess } from "../../../src/http/access.ts";

const LOOPBACK = "127.0.0.1";
const LAN = "10.0.0.9";

describe("checkAccess of the HTTP gateway", () => {
  it.each([
    [
      "accepts a local program's request for the log",
      LOOPBACK,
      "/log",
      "127.0.0.1:8080",
      null,
      false,
    ],
    [
      "accepts a request for the metrics from another machine",
      LAN,
      "/metrics",
      "10.0.0.7:8080",
      null,
      false,
    ],
    [
      "rejects a request for the log from another machine",
      LAN,
      "/log",
      "10.0.0.7:8080",
      null,
      true,
    ],
    [
      "rejects a remote request that disguises the log's path as a public path",
      LAN,
      "/metrics/../log",
      "127.0.0.1:8080",
      null,
      true,
    ],
    [
      "accepts a request for the metrics under any host name",
      LAN,
      "/metrics",
      "node1.lan:8080",
      null,
      false,
    ],
    [
      "rejects a local request whose Host header names another domain",
      LOOPBACK,
      "/log",
      "evil.example:8080",
      null,
      true,
    ],
    [
      "rejects a request from a web page on another site",
      LOOPBACK,
      "/log",
      "127.0.0.1:8080",
      "https://evil.example",
      true,
    ],
    [
      "rejects a request from a web page whose origin is 'null'",
      LOOPBACK,
      "/log",
      "127.0.0.1:8080",
      "null",
      true,
    ],
    [
      "rejects a request from a web page on another port of this machine",
      LOOPBACK,
      "/log",
      "127.0.0.1:8080",
      "http://127.0.0.1:3000",
      true,
    ],
    [
      "accepts a request whose Origin header names the gateway itself",
      LOOPBACK,
      "/log",
      "127.0.0.1:8080",
      "http://127.0.0.1:8080",
      false,
    ],
  ])(
    "decides by the request's origin if no token is configured: %s",
    (_, remoteHost, path, host, origin, isRejected) => {
      const headers = new Headers({ host, ...(origin !== null && { origin }) });
      const rejection = checkAccess(path, headers, remoteHost, { token: null, hostname: "lab-07" });
      expect(rejection !== null).toBe(isRejected);
    },
  );

  it.each([
    [{ "x-forwarded-for": "127.0.0.1" }, null],
    [{ forwarded: 'for="[::1]:4711";proto=http, for=127.0.0.1' }, null],
    [{ "x-forwarded-for": "127.0.0.1, 10.0.0.9" }, 403],
    [{ "x-forwarded-for": "::10" }, 403],
    [{ "x-forwarded-for": "::1, ::ffff:127.0.0.1" }, null],
    [{ "x-forwarded-for": "2001:db8::1" }, 403],
    [{ forwarded: 'for="[::1:2]:4711"' }, 403],
    [{ "x-real-ip": "10.0.0.9" }, 403],
    [{ forwarded: "proto=http;For=10.0.0.9" }, 403],
  ])(
    "without a configured token, accepts a proxied request only if the proxy headers name a local client (%j: %s)",
    (headers, status) => {
      const policy = { token: null, hostname: "lab-07" };
      expect(checkAccess("/log", new Headers(headers), LOOPBACK, policy)?.status ?? null).toBe(
        status,
      );
    },
  );

  it("rejects a remote client that claims to be local in X-Forwarded-For", () => {
    const headers = new Headers({ "x-forwarded-for": LOOPBACK });
    expect(checkAccess("/log", headers, LAN, { token: null, hostname: "a" })?.status).toBe(403);
  });

  it.each([
    ["Bearer s3cret", null],
    ["bearer  s3cret", null],
    ["", 'Bearer realm="raft"'],
    ["Basic s3cret", 'Bearer realm="raft"'],
    ["Bearer S3CRET", 'Bearer realm="raft", error="invalid_token"'],
    ["Bearer s3cre", 'Bearer realm="raft", error="invalid_token"'],
  ])(
    "rejects a missing or wrong bearer token with an authentication challenge (header: %j, challenge: %s)",
    (authorization, challenge) => {
      const headers = new Headers({ authorization, host: "raft.example.org" });
      for (const remoteHost of [LOOPBACK, LAN]) {
        const problem = checkAccess("/log", headers, remoteHost, {
          token: "s3cret",
          hostname: "lab-07",
        });
        expect(problem?.response().headers.get("www-authenticate") ?? null).toBe(challenge);
      }
    },
  );
});
