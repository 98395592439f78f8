/** Tests the access checks that all services share. */

import { describe, expect, it } from "vitest";
import { namesThisMachine } from "../../../src/service/access.ts";

describe("namesThisMachine", () => {
  it.each([
    [null, true],
    ["127.0.0.1:8080", true],
    ["10.0.0.7", true],
    ["[::1]:8080", true],
    ["localhost:8080", true],
    ["lab-07", true],
    ["LAB-07.local:80", true],
    ["lab-07.example.org", true],
    ["evil.example", false],
    ["lab-07.evil.example:8080", false],
    ["127.0.0.1.evil.example", false],
    ["localhost.evil.example", false],
    ["", false],
  ])(
    "accepts only a Host header that is absent, an IP address or a name of this machine (%j: %s)",
    (host, expected) => {
      expect(namesThisMachine(host, "lab-07.example.org")).toBe(expected);
    },
  );
});
