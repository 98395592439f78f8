/**
 * Tests the example alert rules, and the metric labels for the datagrams that the transport drops.
 */

import { readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { describe, expect, it } from "vitest";
import { DROP_LABELS, UNCOUNTED_DROPS } from "../../../src/http/metrics.ts";
import { hasPromtool, promtool } from "../../support/http/promtool.ts";

const src = join(import.meta.dirname, "../../../src");

describe.skipIf(!hasPromtool)("the example alert rules in alerts.yml", () => {
  it("pass the syntax and lint checks of promtool", () => {
    const rules = join(src, "docs/alerts.yml");
    expect(promtool(["check", "rules", "--lint-fatal", rules])).toContain("SUCCESS");
  });

  it("fire for unhealthy time series and not for healthy ones", () => {
    // promtool would treat brackets in the path of the checkout as a glob pattern.
    const cases = relative(".", join(import.meta.dirname, "alerts.test.yml"));
    expect(promtool(["test", "rules", cases])).toContain("SUCCESS");
  });
});

describe("the metrics' lists of reasons for dropping a datagram", () => {
  const transport = readdirSync(join(src, "network/transport"))
    .filter((name) => name.endsWith(".ts"))
    .map((name) => readFileSync(join(src, "network/transport", name), "utf8"))
    .join("\n")
    .replace("`too many ${kind}s`", '"too many nodes" "too many clients"');
  const known = [...Object.values(DROP_LABELS).flat(), ...UNCOUNTED_DROPS];

  it("contain only reasons that the transport still uses", () => {
    expect(known.filter((reason) => !transport.includes(`"${reason}"`))).toEqual([]);
  });

  it("contain every reason that the transport uses", () => {
    const reasons = [...transport.matchAll(/countDrop\("([^"]+)"/g)].map((match) => match[1]!);
    expect(reasons.length).toBeGreaterThan(20);
    expect(reasons.filter((reason) => !known.includes(reason))).toEqual([]);
  });
});
