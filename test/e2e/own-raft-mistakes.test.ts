/** Tests the errors of `raft test` for a beginner's mistakes, and that it leaves no process. */

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { processStat } from "../../src/base/os/process.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { until } from "../support/e2e/wait.ts";
import {
  type Edits,
  inCommand,
  missingPython,
  testPlain,
} from "../support/tester/edited-program.ts";
import { PLAIN, writeProgram } from "../support/tester/solutions.ts";

const PRINT_ANSWER = "print(json.dumps(node.handle(event)), file=answers, flush=True)";
const withPrint = (code: string): Edits => [[PRINT_ANSWER, code]];
const WITHOUT_REDIRECTION: Edits = [
  ["answers, sys.stdout = sys.stdout, sys.stderr", "answers = sys.stdout"],
];

describe.skipIf(missingPython !== null)("raft test", () => {
  it.each<readonly [string, Edits, RegExp]>([
    [
      "an exception",
      inCommand("1 / 0"),
      /^4 {2}Node 1 gets the command x1, and fails\.\n +\| Traceback [^]*\| ZeroDivisionError[^]*has exited with code 1/m,
    ],
    [
      "a stray print",
      [...WITHOUT_REDIRECTION, ...inCommand('print("got", command)')],
      /not an answer in JSON:\n +got x1\n/,
    ],
    [
      "a print after the answer",
      // Flush both lines together. A busy machine can delay a second write until a later step.
      withPrint(
        'print(json.dumps(node.handle(event)), "done", sep="\\n", file=answers, flush=True)',
      ),
      /^1 {2}Node 1 starts[^]*printed more after its answer:\n +done\n/,
    ],
    [
      "unflushed output",
      withPrint("print(json.dumps(node.handle(event)), file=answers)"),
      /flush standard output after each answer/,
    ],
    [
      "a missing answer",
      withPrint(`event["type"] == "timeout" or ${PRINT_ANSWER}`),
      /Answer every input/,
    ],
    [
      "a mistyped field",
      [['"commitIndex": self', '"commit_index": self']],
      /lacks the field "commitIndex".* It has "commit_index"/,
    ],
    [
      "an endless loop",
      inCommand("while True: pass"),
      /^\d {2}Node 1 gets the command x1, and fails[^]*within 5 seconds.*\nLook for an endless loop/m,
    ],
    [
      "a program that hangs while it starts",
      [["import sys\n", "import sys, time\ntime.sleep(600)\n"]],
      /Node 1 has not answered within 30 seconds/,
    ],
    [
      "an endless loop after which the processes start slowly, as on a busy machine",
      [
        ["import sys\n", 'import sys, os, time\nif os.path.exists("busy"): time.sleep(1)\n'],
        ...inCommand('open("busy", "w").close(); time.sleep(600)'),
      ],
      /^\d {2}Node 1 gets the command x1, and fails[^]*Look for an endless loop/m,
    ],
    [
      "an answer that is late only once",
      [
        ["import sys\n", "import sys, os, time\n"],
        ...inCommand('if not os.path.exists("late"): open("late", "w").close(); time.sleep(9)'),
      ],
      /in time in one run, but not in another\.\nThe machine may be too busy/,
    ],
    [
      "an endless loop that prints",
      inCommand('while True: print("x" * 99)'),
      /\| x{99}\n[^]*Look for an endless loop/,
    ],
    [
      "an endless loop that allocates",
      inCommand('hoard = []\n        while True: hoard.append(b"x" * 10**7)'),
      /uses more than 1 GB of memory/,
    ],
    [
      "a flood in one answer",
      inCommand("for _ in range(200): self.send_append_entries(self.peers[0])"),
      /floods the network with 202 messages/,
    ],
    [
      "a flood of replies",
      [
        [
          "            self.maybe_commit()\n        elif",
          "            self.maybe_commit()\n            self.on_heartbeat()\n        elif",
        ],
      ],
      /\^ It answers this message[^]*The nodes flood the network/,
    ],
    [
      "random numbers",
      [
        ["import sys\n", "import sys, random\n"],
        ["        self.term += 1\n", "        self.term += random.randint(1, 3)\n"],
      ],
      /not deterministic/,
    ],
    [
      "a log in a global variable",
      [
        ["import sys\n", "import sys\nLOG = []\n"],
        ["        self.log = []  #", "        self.log = LOG  #"],
      ],
      /not deterministic[^]*global/,
    ],
  ])("explains %s", async (_, edits, pattern) => {
    const { code, stdout } = await testPlain(edits);
    expect(stdout).toMatch(pattern);
    expect(stdout.split("\n").length).toBeLessThan(60);
    expect(code).toBe(13);
  });

  it.for(["SIGINT", "SIGKILL"] as const)(
    "leaves no process after %s during an endless loop",
    async (signal) => {
      const fixture = createFixture();
      const file = join(fixture.directory, "pids");
      const code = `import os, subprocess; child = subprocess.Popen(["sleep", "600"], start_new_session=${signal === "SIGINT" ? "True" : "False"}); open("${file}", "w").write(f"{os.getpid()} {child.pid}\\n")\n        while True: pass`;
      const running = fixture.start([
        "test",
        "--",
        ...writeProgram(fixture.directory, PLAIN, inCommand(code)),
      ]);
      await until("the loop", () => existsSync(file) && readFileSync(file, "utf8").endsWith("\n"));
      const pids = readFileSync(file, "utf8").split(" ").map(Number);
      process.kill(running.pid, signal);
      await until("the end of the processes", () =>
        pids.every((pid) => (processStat(pid)?.[0] ?? "Z") === "Z"),
      );
    },
  );
});
