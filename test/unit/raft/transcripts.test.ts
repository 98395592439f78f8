/**
 * Runs every scenario in transcripts/ and compares its output with the text in the file. The file
 * name is the title of the test. Pass `-u` to the test runner to rewrite the files.
 */

import { readdirSync, readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { runTranscript } from "../../support/raft/transcript-interpreter.ts";

const folder = `${import.meta.dirname}/transcripts/`;

describe("Raft cluster transcripts", () => {
  const names = readdirSync(folder).filter((name) => name.endsWith(".txt"));
  for (const name of names.sort()) {
    it(name.replace(/\.txt$/, "").replaceAll("-", " "), async () => {
      const path = `${folder}${name}`;
      await expect(runTranscript(readFileSync(path, "utf8"))).toMatchFileSnapshot(path);
    });
  }
});
