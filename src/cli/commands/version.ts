/** `raft version` prints the version, commit and platform of this executable. */

import { FLAGS } from "../args/options.ts";
import { BUILD_COMMIT } from "../../base/os/same-build.ts";
import { defineRaftCommand } from "../command.ts";

declare const RAFT_COMPILER: "AOT" | "JIT" | undefined;

/** The compiler that makes the machine code: ahead of time in the build, or just in time. */
const COMPILER = typeof RAFT_COMPILER === "string" ? RAFT_COMPILER : "JIT";

/** The declaration of `raft version`. */
export const versionCommand = defineRaftCommand({
  name: "version",
  overview: ["`raft --version` is the same as `raft version`."],
  positionals: { usage: "", min: 0, max: 0 },
  args: { json: FLAGS.json },
  json: {
    shape: "{version, commit, platform, arch, bun, compiler}",
    fields: [
      ["commit", "Git commit from which the executable was built"],
      ["platform, arch", "Operating system and CPU architecture"],
      ["bun", "Version of the Bun runtime in the executable"],
      ["compiler", "AOT if raft was compiled ahead of time, or JIT if it is compiled as it runs"],
    ],
  },
  examples: [
    ["version", "Print the version, commit and platform"],
    ["version --json", "Print the same information as JSON"],
  ],
  exitCodes: [],
  async run(args, { terminal, version, machine: { platform } }) {
    const commit = BUILD_COMMIT;
    const { arch } = process;
    const text = args.isEnabled("json")
      ? JSON.stringify({ version, commit, platform, arch, bun: Bun.version, compiler: COMPILER })
      : `raft ${version} (${commit === null ? "" : `commit ${commit}, `}${platform} ${arch}, Bun ${Bun.version} ${COMPILER})`;
    await terminal.writeOutput(`${text}\n`);
    return 0;
  },
});
