/** Tests the choice of an address for a host name in `--listen`. */
import { describe, expect, it } from "vitest";
import { chooseListenAddress } from "../../../../src/cli/up/listen-address.ts";

const OWN_HOSTS = ["10.0.0.2", "10.1.0.2", "127.0.0.1"];

describe("chooseListenAddress", () => {
  it.each([
    ["localhost", ["127.0.0.1", "127.0.0.1"], "127.0.0.1"],
    ["not-assigned-yet", ["10.0.0.9"], "10.0.0.9"],
    ["all-nodes", ["10.0.0.1", "10.0.0.2"], "10.0.0.2"],
    ["own-name", ["127.0.1.1", "10.0.0.2"], "10.0.0.2"],
  ])("chooses one address of %s", (name, resolved, expected) => {
    expect(chooseListenAddress(name, resolved, OWN_HOSTS)).toBe(expected);
  });

  it.each([
    [[], "does not resolve"],
    [["127.0.1.1"], "127.0.1.1, which other machines cannot reach"],
    [["10.0.0.2", "10.1.0.2"], "this machine has several"],
    [["10.0.0.8", "10.0.0.9"], "this machine has none"],
  ])("does not guess if the name resolves to %j", (resolved, reason) => {
    expect(() => chooseListenAddress("lab", resolved, OWN_HOSTS)).toThrow(reason);
  });
});
