/** Tests the commands and advice that the executable adds to the errors of the library. */

import { describe, expect, it } from "vitest";
import { exitCodeOf } from "../../../../src/cli/exit-codes.ts";
import { formatClientError } from "../../../../src/cli/output/client-errors.ts";
import { RaftError } from "../../../../src/client/errors.ts";
import { progressUnknownError } from "../../../../src/client/failures.ts";
import { CommandSuggestions } from "../../../../src/diagnostics/command-suggestions.ts";

const suggestions = new CommandSuggestions("./raft", "g4");

describe("formatClientError", () => {
  it("suggests reading from the oldest available index if the requested entries were trimmed", () => {
    const details = { requestedIndex: 2, firstIndex: 4 };
    expect(formatClientError(new RaftError("TRIMMED", "trimmed", { details }), suggestions)).toBe(
      "trimmed\nTo read from the oldest available entry:\n    ./raft log --from 4 --cluster g4",
    );
  });

  it("replaces advice for library users with advice for command-line users", () => {
    const error = new RaftError("CORRUPT_RESPONSE", "corrupt", { advice: "Verify the data." });
    expect(formatClientError(error, suggestions)).toMatch(
      /^corrupt\nNothing was changed.*'raft verify'\.$/,
    );
  });

  it('omits "Nothing was changed" from the message if the operation had already started', () => {
    const error = progressUnknownError(
      "started",
      new RaftError("CLUSTER_REPLACED", "gone"),
      "Check.",
    );
    expect(formatClientError(error, suggestions)).toBe("started: gone\nCheck.");
  });
});

describe("exitCodeOf", () => {
  it.each([
    ["UNREACHABLE", 3],
    ["NO_LEADER", 4],
    ["OUTCOME_UNKNOWN", 5],
    ["CORRUPT_LOG", 7],
    ["TRIMMED", 8],
  ] as const)("maps the error code %s to exit code %i", (code, exitCode) => {
    expect(exitCodeOf({ code })).toBe(exitCode);
  });
});
