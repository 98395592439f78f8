/** Tests the mapping between release versions and data format numbers. */

import { describe, expect, it } from "vitest";
import { version } from "../../../package.json";
import {
  CURRENT_FORMAT,
  supportsFormat,
  versionToFormat,
  unsupportedFormatReason,
} from "../../../src/formats/format.ts";

describe("data format numbers", () => {
  it("are derived from release versions and are readable by the package's version", () => {
    expect(["2.3.4", "0.9.12-beta", "1.2", "simulated"].map(versionToFormat)).toEqual([
      2_003_004, 9_012, 0, 0,
    ]);
    expect(unsupportedFormatReason(2_003_004)).toBe("the data requires raft 2.3.4 or later");
    expect(unsupportedFormatReason(1)).toBe("the data has the unknown format 1");
    expect(supportsFormat(version, CURRENT_FORMAT)).toBe(true);
  });
});
