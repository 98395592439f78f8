/** Checks that the published tables, chart and counts agree with the recorded results. */
import { describe, expect, it } from "vitest";
import { rateOf } from "../bench/against/comparison.ts";
import { selectBars } from "../bench/figures/chart.ts";
import {
  formatRounded,
  readReport,
  readSmallBufferReports,
  readStoreReports,
} from "../bench/figures/recorded.ts";
import { renderDocuments } from "../bench/figures/tables.ts";
import { CAMPAIGNS } from "../chaos/schedule.ts";
import { readDocument } from "../support/guides.ts";
import { median } from "../support/quantile.ts";

const report = readReport("comparison");

describe("the published figures", () => {
  it("have the tables that `npm run figures` writes", () => {
    for (const [path, text] of Object.entries(renderDocuments()))
      expect(readDocument(path)).toBe(text);
  });

  it("have a chart with the recorded rates", () => {
    const chart = readDocument(".github/performance.svg");
    for (const samples of selectBars(report).flatMap((writes) => writes.samples))
      expect(chart).toContain(`>${formatRounded(median(samples.map(rateOf)))}<`);
  });

  it("have a chart that names the runtime of each client", () => {
    const chart = readDocument(".github/performance.svg");
    for (const { label } of selectBars(report)) {
      expect(label).toMatch(/ \((Bun|Node\.js|Go) client\)$/);
      expect(chart).toContain(`>${label}<`);
    }
  });

  it("name the commit that was measured", () => {
    const others = [readReport("growth"), ...readStoreReports(), ...readSmallBufferReports()];
    for (const { conditions } of [report, ...others])
      expect(readDocument("test/bench/RESULTS.md")).toContain(conditions.commit);
  });

  it("quote the scoreboard's counts in the README", () => {
    const counts =
      readDocument("README.md").match(/\d[\d,]* (kills|simulated power cuts|faults)/g) ?? [];
    expect(counts).toHaveLength(3);
    for (const count of counts)
      expect(readDocument("test/SCOREBOARD.md")).toContain(`| ${count.replace("simulated ", "")} `);
  });

  it("have a section of the scoreboard with the current description of every campaign", () => {
    for (const { title, description } of CAMPAIGNS)
      expect(readDocument("test/SCOREBOARD.md")).toContain(`## ${title}\n\n${description}\n`);
  });
});
