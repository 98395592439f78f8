/** Tests the changes to the options of a command line. */
import { describe, expect, it } from "vitest";
import { editOptions, type OptionEdits } from "../../../../src/cli/args/edit-options.ts";

function edit(line: string, edits: OptionEdits): string {
  return editOptions(line.split(" "), edits).join(" ");
}

describe("editOptions", () => {
  it.each(["up -dv --id 2 --data-dir x --etcd", "up --data-dir=x -dv --etcd --id=2"])(
    "removes options with their values from: %s",
    (line) => {
      expect(edit(line, { remove: ["id", "data-dir"] })).toBe("up -dv --etcd");
    },
  );

  it.each([
    ["up -d --id 1", "up --id 1"],
    ["up -vd --id=1 --detach", "up -v --id=1"],
    ["up --detach --id 1 -dvd", "up --id 1 -v"],
    ["up -d --data-dir - --cluster=-d", "up --data-dir - --cluster=-d"],
  ])("removes each spelling of a flag, and nothing else, from: %s", (line, expected) => {
    expect(edit(line, { removeFlags: { detach: { alias: "d" } } })).toBe(expected);
  });

  it.each([
    ["wipe 1", "wipe 1 --cluster a"],
    ["wipe --cluster b 1", "wipe --cluster b 1"],
    ["wipe --cluster=b 1", "wipe --cluster=b 1"],
  ])("adds an option only if it is missing from: %s", (line, expected) => {
    expect(edit(line, { ensure: { cluster: "a" } })).toBe(expected);
  });

  it("leaves the arguments after -- unchanged", () => {
    const edits = { remove: ["id"], ensure: { cluster: "a" }, add: ["--yes"] };
    expect(edit("lock x -- job --id 1 --cluster b", edits)).toBe(
      "lock x --cluster a --yes -- job --id 1 --cluster b",
    );
  });
});
