/** How a restored cluster relates to the cluster that it was restored from. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { cluster, refused } from "./harness.ts";

describe("a backup directory", () => {
  it("accepts only the cluster that it belongs to", async () => {
    const made = await cluster(1);
    const [real, ofTrial] = [join(made.directory, "real"), join(made.directory, "of-trial")];
    await made.must(["send", "one"]);
    await made.must(["backup", real]);
    const trials = ["trial", "second-trial"];
    await Promise.all(
      trials.map(async (name, at) => {
        await made.must(["restore", real, "--id", `${at + 2}`, "--cluster", name]);
        await made.up(at + 2, "--cluster", name).ready();
        await made.must(["send", `only in ${name}`, "--cluster", name]);
      }),
    );

    await refused(made, ["backup", real, "--cluster", "trial"], 8, /restored or recovered/);
    expect(readdirSync(real)).toEqual(["0000000001.log"]);
    await made.must(["send", "two"]);
    await made.must(["backup", real]);
    expect(await made.must(["log", "--raw", "--offline", real])).toBe("one\ntwo\n");

    // The two trial clusters have the same last index, so there seems to be nothing new.
    await made.must(["backup", ofTrial, "--cluster", "trial"]);
    await refused(made, ["backup", ofTrial, "--cluster", "second-trial"], 8, /another cluster/);
    await refused(made, ["backup", ofTrial], 8, /another history/);
    expect(await made.must(["backup", ofTrial, "--cluster", "trial"])).toMatch(/^nothing new/);
  });
});
