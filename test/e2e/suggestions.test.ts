/** Tests the "Did you mean" suggestions for typos, near misses and names from other tools. */
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";

/** Each command line with its suggestions. "raft" stands for the executable. */
const CASES: readonly (readonly [commandLine: string, ...suggestions: string[]])[] = [
  // Typos.
  ["stauts", "raft status"],
  ["members replce 2", "raft members replace"],
  ["log --folow", "--follow"],
  ["help opertions", "raft help operations"],
  // Near misses.
  ["keep 30GB", "raft retention"],
  ["retention --from=5", "raft trim --before INDEX"],
  ["transfer 3", "raft transfer-leader"],
  ["up --id 1 --election 1s", "--election-timeout"],
  ["up --id 1 --heartbeat 60ms", "--heartbeat-interval"],
  ["up --id 1 --unit", "--print-systemd-unit"],
  ["recover --damaged", "--discard-corrupt"],
  ["bench --size 1024", "--entry-size"],
  // Names from etcdctl, Consul, Docker, Kafka and systemd.
  ["start", "raft up --id N"],
  ["agent", "raft up --id N"],
  ["kill 2", "raft stop", "raft stop --kill"],
  ["put key value", "raft send ENTRY", "raft kv put KEY VALUE"],
  ["get key", "raft log", "raft kv get KEY"],
  ["tail", "raft log --follow"],
  ["ps", "raft status"],
  ["endpoint health", "raft status --check"],
  ["member add 4", "raft members add ID"],
  ["members rm 4", "raft members remove ID"],
  ["snapshot save x", "raft backup DIR"],
  ["snapshot", "raft backup DIR", "raft restore DIR --id N"],
  ["compact 5", "raft retention", "raft trim --before INDEX"],
  ["move-leader 2", "raft transfer-leader"],
  ["dashboard", "raft ui"],
  ["web", "raft ui"],
  ["iu", "raft ui"],
  ["ui --scenario election", "raft simulate --scenario NAME --ui"],
  ["reset", "raft wipe ID"],
  ["status --endpoints=10.0.0.7", "--peers"],
  ["up -dev", "--local"],
  ["up --cert-file a.crt", "--tls-cert"],
  ["up --trusted-ca-file ca.crt", "--tls-ca"],
  ["up --advertise-client-urls https://a:2379", "--etcd-advertise"],
  ["up --quota-backend-bytes 1000000000", "raft kv quota"],
  ["cert app", "raft key cert NAME"],
  // A value without its option.
  ["trim 20", "--before 20"],
  ["ui teach2", "--cluster teach2"],
  // Names that get no suggestion, because a wrong suggestion would be worse than none.
  ["banana"],
  ["help banana"],
  ["status --unit"],
  ["trim all"],
];

describe("the command line", () => {
  it.each([
    ["tls", /Did you mean '\S+ help key' or '\S+ help security'\?/],
    ["kubernetes", /Did you mean '\S+ help etcd'\?/],
    ["put", /Did you mean '\S+ help send' or '\S+ help kv'\?/],
  ])("suggests a topic beside the results of a search for %s", async (word, question) => {
    expect(await createFixture().mustRun(["help", word])).toMatch(question);
  });

  it("rejects an unknown command or option with exit code 2 and suggests the right one", async () => {
    const fixture = createFixture();
    for (const [commandLine, ...suggestions] of CASES) {
      const stderr = await expectFailure(fixture, commandLine.split(" "), 2, /^error: /);
      const [, suggestionText = ""] = /^ {2}Did you mean (.*)\?$/m.exec(stderr) ?? [];
      const suggested = [...suggestionText.matchAll(/'([^']*)'/g)].map(([, text]) => text);
      const expected = suggestions.map((line) => line.replace(/^raft/, fixture.executable));
      expect(suggested, commandLine).toEqual(expected);
    }
  });

  it.each([
    [
      "up --id 1 --metrics :9100",
      /unknown option --metrics\n.*'--http 0\.0\.0\.0:PORT'.*help http access-control/,
    ],
    ["up --id 1 --log-file=node.log", /unknown option --log-file\n.*'2>> FILE'.*'-d'/],
    ["up --id 1 --http :8080", /the host is missing\n.*'0\.0\.0\.0:8080'.*'8080'/],
    ["http :8080", /the host is missing\n.*'0\.0\.0\.0:8080'.*'8080'/],
    ["http :99999", /expected PORT or HOST:PORT/],
    ["up --id 1 --etcd https://0.0.0.0:2379", /not a URL\n.*'0\.0\.0\.0:2379'/],
    ["kv save raft.db", /unknown subcommand "save".*\n.*'etcdctl snapshot save FILE'/],
    ["kv snapshot save raft.db", /'etcdctl snapshot save FILE'/],
    ["verify /etc/passwd", /is a file, but a data directory or a backup is a directory/],
  ])(
    "explains what to use instead of an unsupported option or address: raft %s",
    async (commandLine, advice) => {
      await expectFailure(createFixture(), commandLine.split(" "), 2, advice);
    },
  );

  it("prints at most 25 lines for raft, and all commands for raft --help and raft help", async () => {
    const fixture = createFixture();
    const short = await fixture.mustRun([]);
    expect(short.trimEnd().split("\n").length).toBeLessThanOrEqual(25);
    expect(short).toMatch(/up --local 3[^]*kv put[^]*--help/);
    const help = await fixture.mustRun(["--help"]);
    expect(help).toContain("\n  transfer-leader ");
    expect(await fixture.mustRun(["help"])).toBe(help);
  });
});
