/** Runs the same commands under flock(1), timeout(1) and raft, and compares what they observe. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { constants } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { executable, until, ProcessFixture } from "../support/e2e/cluster-fixture.ts";
import { startHolder } from "../support/e2e/lock-writer.ts";

const missing = ["bash", "flock", "timeout", "perl"].filter((tool) => Bun.which(tool) === null);
const isSupported = process.platform === "linux" && missing.length === 0;
if (!isSupported) console.warn("skipped: needs Linux with bash, flock, timeout and perl");
const hasStrace = Bun.which("strace") !== null;
if (!hasStrace) console.warn("skipped: a kernel without close_range (needs strace)");

let fixture: ProcessFixture;
let nextNameId = 0;
beforeAll(async () => {
  fixture = new ProcessFixture();
  await fixture.bootstrap(1);
});
afterAll(() => fixture.end());

/** For each wrapper program, a function that returns the arguments that precede the command. */
const WRAPPERS = {
  flock: () => ["flock", "--close", join(fixture.directory, `flock-${nextNameId++}`)],
  timeout: () => ["timeout", "--foreground", "600"],
  lock: () => [executable, "lock", `lock-${nextNameId++}`, "--"],
};
type Wrapper = keyof typeof WRAPPERS;

function newDirectory(): string {
  return mkdtempSync(join(fixture.directory, "run-"));
}

/**
 * Starts a bash script in a new directory and process group. In the script, `"$@"` expands to the
 * wrapper program and its arguments.
 */
function startScript(wrapper: Wrapper, script: string) {
  const cwd = newDirectory();
  const child = spawn("bash", ["-c", script, "bash", ...WRAPPERS[wrapper]()], {
    cwd,
    env: fixture.env,
    stdio: ["ignore", "pipe", "ignore"],
    detached: true,
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  let output = "";
  child.stdout.setEncoding("latin1").on("data", (text: string) => void (output += text));
  const result = once(child, "close").then(() => output.replaceAll(cwd, "."));
  return { child, pid: child.pid ?? 0, result, output: () => output };
}

/**
 * Asserts that a script prints the same output under `raft lock` and each of the
 * reference wrappers. Returns that output.
 */
async function compare(script: string, references: readonly Wrapper[]): Promise<string> {
  const wrappers = [...references, "lock"] as const;
  const outputs = await Promise.all(wrappers.map((wrapper) => startScript(wrapper, script).result));
  const [expected = ""] = outputs;
  expect(Object.fromEntries(wrappers.map((wrapper, i) => [wrapper, outputs[i]]))).toEqual(
    Object.fromEntries(wrappers.map((wrapper) => [wrapper, expected])),
  );
  return expected;
}

describe.skipIf(!isSupported)("a command run by raft lock", () => {
  it.each<[string, string, string | RegExp]>([
    [
      "empty, flag-like and non-UTF-8 arguments",
      String.raw`"$@" printf '[%s]' '' -- --help --json -v 007 'a b' $'\xff\xc3' é ''`,
      "[][--][--help][--json][-v][007][a b][\xff\xc3][\xc3\xa9][]",
    ],
    ["its own name as argument 0", `"$@" cat /proc/self/cmdline`, "cat\0/proc/self/cmdline\0"],
    [
      "the environment, in order, with non-UTF-8 values and BUN_* variables",
      String.raw`env A=$'\xff' $'\xfe=1' EMPTY= a.b=c BUN_FEATURE_FLAG_NO_ORPHANS=0 \
        RAFT_DETACHED=1 NODE_ENV=x "$@" env | grep -avE '^RAFT_(CLUSTER(_ID)?|LOCK(_TOKEN)?)='`,
      "A=\xff\n\xfe=1\nEMPTY=\na.b=c\nBUN_FEATURE_FLAG_NO_ORPHANS=0\n",
    ],
    [
      "inherited descriptors, and no others",
      `echo 3 >a; echo 70 >b; "$@" sh -c 'ls /proc/$$/fd; cat - /dev/fd/70 <&3; echo 5 >&5' 3<a 70<b 5>&1`,
      /^3\n5\n70\n.*3\n70\n5\n$/ms,
    ],
    ["the highest possible descriptor", `ulimit -n 256; "$@" bash -c 'echo a >&255' 255>&1`, "a\n"],
    ["no descriptor of the wrapper", `"$@" sh -c 'ls /proc/$$/fd; :'`, /^0\n1\n2\n/],
    ["closed standard streams", `"$@" sh -c 'ls /proc/$$/fd >&4 & wait' 4>&1 <&- 2>&-`, /^1\n4\n/],
    [
      "pipes that stay blocking and can be opened by name",
      `echo hello | "$@" sh -c 'cat /dev/stdin >/dev/stdout; grep -h flags /proc/$$/fdinfo/[012]' \
        2> >(cat >/dev/null) | cat`,
      /^hello\nflags:\t00\nflags:\t01\nflags:\t0\d*0001\n$/,
    ],
    [
      "a standard input from which the wrapper has read nothing",
      `seq 3 | { "$@" true; cat; }`,
      "1\n2\n3\n",
    ],
    [
      "the umask, priority, limits and a non-UTF-8 working directory",
      String.raw`mkdir $'\xff'; cd $'\xff'; umask 027; ulimit -n 500
        ulimit -St 900; ulimit -Ss 4096
        nice -n 3 "$@" sh -c 'umask; nice; pwd -P; cat /proc/self/limits'`,
      /^0027\n\d+\n\.\/\xff\n.*Max open files +500 /s,
    ],
    [
      "the signal mask",
      `perl -MPOSIX -e 'sigprocmask(SIG_BLOCK, POSIX::SigSet->new(SIGUSR2, 40)); exec @ARGV' \
        "$@" grep -E 'Sig(Blk|Ign)' /proc/self/status`,
      "SigBlk:\t0000008000000800\n",
    ],
    [
      "its exit code passed to the caller",
      `for code in 0 3 130 255; do "\${@/#once-/once-$code}" sh -c "exit $code"; echo $?; done`,
      "0\n3\n130\n255\n",
    ],
    ["exit code 128 + N if signal N kills it", `"$@" sh -c 'kill -USR2 $$'; echo $?`, "140\n"],
    [
      "a shell if it has no #! line",
      `echo 'echo $0 $1' >job; chmod +x job; "$@" ./job a`,
      "./job a",
    ],
    [
      "its output delivered to a process substitution of the calling shell",
      `("$@" echo hello > >(cat >copy; sleep 0.3; cat copy)); :`,
      "hello\n",
    ],
  ])(
    "behaves as it does under flock(1) and timeout(1): it gets %s",
    async (_, script, expected) => {
      expect(await compare(script, ["flock", "timeout"])).toMatch(expected);
    },
  );

  it.skipIf(!hasStrace)(
    "inherits no file descriptor from raft on a kernel without close_range",
    async () => {
      const oldKernel = "strace -f -o /dev/null -e close_range -e inject=close_range:error=ENOSYS";
      const script = `${oldKernel} "$@" sh -c 'ls /proc/$$/fd; :'`;
      expect(await compare(script, ["timeout"])).toMatch(/^0\n1\n2\n/);
    },
  );

  it("inherits the caller's ignored signals, as it does under flock(1)", async () => {
    const script = `trap '' HUP INT QUIT USR1 TERM 40; "$@" grep SigIgn /proc/self/status`;
    expect(await compare(script, ["flock"])).toMatch(/SigIgn:\t0000008000004207/);
  });

  it("yields exit code 126 or 127 if it cannot be executed, as in a shell", async () => {
    const script = String.raw`touch plain; printf '#!/missing\n' >orphan; chmod +x orphan
      for file in '' missing ./missing ./orphan ./plain plain . ./plain/x; do
        PATH=$PATH:. "$@" "$file" --json; echo $?
      done; "$@" echo ran`;
    expect(await compare(script, ["timeout"])).toBe(
      "127\n127\n127\n127\n126\n126\n126\n126\nran\n",
    );
  });
});

/** A command that prints the name of each signal that it gets, and exits after SIGTERM. */
const SIGNAL_REPORTER = String.raw`perl -e '$| = 1;
  $SIG{$_} = sub { print "$_[0]\n"; exit 7 if $_[0] eq "TERM" } for grep !/^(TSTP|__)/, keys %SIG;
  print "ready\n"; sleep 1 while 1'`;

/**
 * Sends signals one by one to a wrapper process or its process group, followed by SIGTERM. Returns
 * the names of the signals that the command received, and the exit code.
 */
async function reportedSignals(wrapper: Wrapper, signals: readonly number[], toGroup: boolean) {
  const { child, pid, output, result } = startScript(wrapper, `exec "$@" ${SIGNAL_REPORTER}`);
  const reported = (): string[] => output().split("\n").slice(1, -1);
  await until("the command is ready", () => output().startsWith("ready\n"));
  for (const [i, signal] of [...signals, constants.signals.SIGTERM].entries()) {
    process.kill(toGroup ? -pid : pid, signal);
    await until(`signal ${signal} arrives`, () => reported().length > i);
  }
  await result;
  return { reported: reported(), code: child.exitCode };
}

describe.skipIf(!isSupported)("a signal sent to raft lock", () => {
  const SIGNAL_NAMES = "HUP INT QUIT ABRT USR1 USR2 ALRM CONT URG XCPU VTALRM PROF WINCH IO".split(
    " ",
  );
  const SIGNAL_NUMBERS = SIGNAL_NAMES.map(
    (name) => constants.signals[`SIG${name}` as NodeJS.Signals],
  );

  it("is forwarded to the wrapped command, just as timeout(1) forwards it", async () => {
    const signals = SIGNAL_NUMBERS.slice(0, 3);
    const expected = await reportedSignals("timeout", signals, false);
    expect(await reportedSignals("lock", signals, false)).toEqual(expected);
  });

  it("reaches the wrapped command exactly once", async () => {
    const { reported, code } = await reportedSignals("lock", SIGNAL_NUMBERS, false);
    expect([reported, code]).toEqual([[...SIGNAL_NAMES, "TERM"], 7]);
  });

  it("reaches the wrapped command exactly once, even if the whole process group is signaled", async () => {
    const { reported, code } = await reportedSignals("lock", [...SIGNAL_NUMBERS, 13, 16, 40], true);
    expect([reported, code]).toEqual([[...SIGNAL_NAMES, "PIPE", "STKFLT", "NUM40", "TERM"], 7]);
  });

  it("reaches the wrapped command even if that command has left the process group", async () => {
    const { pid, output, result } = startScript("lock", `exec "$@" setsid ${SIGNAL_REPORTER}`);
    await until("the command is ready", () => output() !== "");
    process.kill(-pid, "SIGTERM");
    expect(await result).toBe("ready\nTERM\n");
  });

  it("ends the wait for a busy lock, unless the signal is set to be ignored", async () => {
    const holder = await startHolder(fixture, "busy");
    const ignoreSigint = ["bash", "-c", `trap '' INT; exec "$0" "$@"`];
    const waiting = fixture.start(["lock", "busy", "--", "true"], { wrapper: ignoreSigint });
    await waiting.waitForLine(/^Waiting for lock/);
    waiting.signal("SIGINT");
    waiting.signal("SIGWINCH");
    expect(await waiting.stop("SIGUSR1")).toBe(128 + constants.signals.SIGUSR1);
    expect(await holder.stop()).toBe(143);
  });
});

describe.skipIf(!isSupported)("job control on a terminal", () => {
  it.each<Wrapper>(["flock", "lock"])(
    "supports Ctrl-Z, fg, Ctrl-C and stty for a command that runs under a lock (wrapper: %s)",
    async (wrapper) => {
      let text = "";
      const cwd = newDirectory();
      writeFileSync(
        join(cwd, "job"),
        'echo ready; read -r word; echo "received $word"; exec sleep 600',
      );
      const prefix = WRAPPERS[wrapper]().join(" ");
      const shell = Bun.spawn(["bash", "--norc", "--noediting", "-i"], {
        cwd,
        env: fixture.env,
        terminal: { data: (_, chunk) => void (text += Buffer.from(chunk).toString()) },
      });
      onTestFinished(() => shell.kill("SIGHUP"));
      const type = async (keys: string, expected: RegExp): Promise<void> => {
        text = "";
        shell.terminal?.write(keys);
        await until(
          () => `${expected} in ${text}`,
          () => expected.test(text),
        );
      };
      // The long TTL keeps the lease valid while Ctrl-Z suspends the job, even on a slow machine.
      await type(`${prefix.replace(/ --$/, " --ttl 600s --")} sh job\n`, /ready/);
      await type("\u001a", /Stopped/);
      await type("fg\nhello\n", /received hello/);
      await type("\u0003", /[$#] $/);
      await type('echo "exit $?"\n', /exit 130/);
      await type(`${prefix} stty -echoctl; stty\n`, /speed.*-echoctl/s);
    },
  );
});

describe.skipIf(!isSupported)("background processes left by a command under raft lock", () => {
  const WAIT_FOR_GO = "until [ -e go ]; do sleep 0.05; done";

  it("keep the lock held until they exit, if the command itself succeeded", async () => {
    const cwd = newDirectory();
    const script = `setsid sh -c '${WAIT_FOR_GO}; touch delivered' &`;
    const running = fixture.start(["lock", "daemon", "--", "sh", "-c", script], { cwd });
    await running.waitForLine(
      /^note: the command "sh" has exited, but .* still running \(PID \d+\)$/,
    );
    expect((await fixture.run(["lock", "daemon", "--no-wait", "--", "true"])).code).toBe(124);
    writeFileSync(join(cwd, "go"), "");
    expect((await running.exited).code).toBe(0);
    expect(existsSync(join(cwd, "delivered"))).toBe(true);
  });

  it("are terminated if raft lock is stopped while it waits for them", async () => {
    const running = fixture.start(["lock", "stopped", "--", "sh", "-c", "sleep 600 &"]);
    const [, pid] = await running.waitForLine(/\(PID (\d+)\)$/);
    expect(await running.stop()).toBe(0);
    expect(existsSync(`/proc/${pid}`)).toBe(false);
  });
});

describe.skipIf(!isSupported)("killing raft lock with SIGKILL", () => {
  it("also kills the child processes of the command that ran under the lock", async () => {
    const running = fixture.start([
      "lock",
      "named",
      "--",
      "sh",
      "-c",
      "sleep 600 & echo $PPID $!; wait",
    ]);
    const [, watchdog, child] = await running.waitForLine(/^(\d+) (\d+)$/);
    for (const file of ["comm", "cmdline"])
      expect(readFileSync(`/proc/${watchdog}/${file}`, "utf8")).not.toMatch(/raft|named/);
    await running.kill();
    await until("the child is gone", () => !existsSync(`/proc/${child}`));
  });
});
