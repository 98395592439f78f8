/** Tests the links of the playground, which come from untrusted sources. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { version } from "../../../../package.json";
import { findTextProblem } from "../../../../src/teaching/playground/branch.ts";
import {
  formatCommand,
  formatFragment,
  type Link,
  parseLink,
  parseLinkOrCommand,
} from "../../../../src/teaching/playground/link.ts";
import { RULE_NAMES } from "../../../../src/teaching/playground/rules.ts";
import { RUN_LIMITS } from "../../../../src/teaching/playground/run.ts";

const START = `${version}/election/1/0123abcd`;

function linkWith(...texts: string[]): Link {
  const at = { events: RUN_LIMITS.events, timeMs: RUN_LIMITS.timeMs };
  const actions = texts.map((text) => ({ type: "send", node: 1, text, at }) as const);
  return {
    run: { scenario: "election", seed: 1, rulesOff: [], actions },
    fingerprint: "0123abcd",
    step: 7,
  };
}

describe("parseLink", () => {
  it("restores any entry from a URL, and from a command that no shell alters", async () => {
    const texts = fc.oneof(fc.string(), fc.string({ unit: "grapheme" }));
    await fc.assert(
      fc.property(
        texts.filter((text) => findTextProblem(text) === null),
        (text) => {
          const link = linkWith(text);
          const { href } = new URL(formatFragment(link), "http://127.0.0.1:8100/?token=x");
          expect(parseLink(href)).toEqual({ ok: true, value: link });
          const argument = formatCommand(link.run, link.fingerprint).split("--replay ")[1]!;
          expect(argument).toMatch(/^"[\w./%-]+"$/);
          expect(parseLink(argument)).toEqual({ ok: true, value: { ...link, step: undefined } });
        },
      ),
    );
  });

  it("restores any set of switches, which only a link can repeat", async () => {
    await fc.assert(
      fc.property(fc.subarray([...RULE_NAMES], { minLength: 1 }), (rulesOff) => {
        const run = { ...linkWith().run, rulesOff };
        const argument = formatCommand(run, "0123abcd").split("--replay ")[1]!;
        expect(parseLink(argument)).toMatchObject({ ok: true, value: { run } });
      }),
    );
  });

  it("restores the run before a flip, whatever its switches and actions", async () => {
    await fc.assert(
      fc.property(fc.subarray([...RULE_NAMES]), fc.subarray(["a&b", "c/d"]), (rulesOff, texts) => {
        const link = { ...linkWith("e"), before: { ...linkWith(...texts).run, rulesOff } };
        expect(parseLink(formatFragment(link))).toEqual({ ok: true, value: link });
      }),
    );
  });

  it.each(["(%).", "<%>,", "“%”!", "`%`", "%。\n", "Homework #3: %"])(
    "ignores what surrounds the link in %j",
    (pattern) => {
      const link = linkWith("why?!-_");
      for (const value of [link, { ...link, step: undefined }])
        expect(parseLink(pattern.replace("%", formatFragment(value)))).toEqual({ ok: true, value });
    },
  );

  it.each([" ", "\r\n  ", "\n>> ", "\u200b"])("ignores the line break %j anywhere", (lineBreak) => {
    const value = linkWith("a > b");
    const text = formatFragment(value);
    for (let at = 0; at < text.length; at++)
      expect(parseLink(text.slice(0, at) + lineBreak + text.slice(at))).toEqual({
        ok: true,
        value,
      });
  });

  it("counts an emoji or a letter with an accent as one character", () => {
    const accepts = (text: string) => parseLink(formatFragment(linkWith(text))).ok;
    const family = "\u{1f469}\u200d\u{1f469}\u200d\u{1f467}";
    for (const character of ["🎉", "👍🏽", "❤️", "🇨🇭", family, "e\u0301"]) {
      expect(accepts(character + "x".repeat(19))).toBe(true);
      expect(accepts(character + "x".repeat(20))).toBe(false);
    }
  });

  it("accepts the longest run after a flip", () => {
    const texts = Array<string>(RUN_LIMITS.actions).fill("€".repeat(RUN_LIMITS.textLength));
    const link = linkWith(...texts);
    expect(parseLink(formatFragment({ ...link, before: link.run })).ok).toBe(true);
  });

  it.each([
    ["does not contain a run", "https://lab.example/raft.html"],
    ["names a step, but no run", "https://lab.example/raft.html#step=7"],
    ["is from raft 9.0.0", "#run=9.0.0/anything else"],
    ["too long", `#run=${"x".repeat(1_000_000)}`],
    ["more than 200 actions", START + "/4.0.crash.1".repeat(201)],
    ['no scenario "constructor"', `${version}/constructor/1/0123abcd`],
    [
      'no switch "no-quorum". The switches are no-durable-vote, no-up-to-date-log,',
      `${version}/election+no-quorum/1/0123abcd`,
    ],
    ['no switch ""', `${version}/election+/1/0123abcd`],
    [
      'the switch "no-durable-vote" more than once',
      `${version}/election+no-durable-vote+no-durable-vote/1/0123abcd`,
    ],
    ["the number of nodes", `${version}/random_99_1_0_0_0_0_0/1/0123abcd`],
    ["a fault rate", `${version}/random_3_1_0_0_NaN_0_0/1/0123abcd`],
    ["its fingerprint", `${version}/election/1/`],
    ['no action "\\x1b[2J"', `${START}/4.0.\x1b[2J.1`],
    ['no switch "no-dur"', `${START}&before=no-dur`],
    ["a node ID", `${START}/4.0.cut.1`],
    ["a delay", `${START}/4.0.delay.1.1e99`],
    ["invalid escape sequence", `${START}/4.0.send.1.%ff`],
    ["printable characters", `${START}/4.0.send.1.%1b`],
  ])("rejects a link with the reason: %s", (reason, text) => {
    const parsed = parseLink(text);
    expect(parsed.ok ? "accepted" : parsed.rule).toContain(reason);
  });
});

describe("parseLinkOrCommand", () => {
  const { run, fingerprint } = linkWith("a --seed 1");

  it.each([undefined, linkWith("b").run])("restores the runs of a command: %#", (before) => {
    const parsed = parseLinkOrCommand(`$ ./${formatCommand(run, fingerprint, before)} --ui`);
    expect(parsed).toEqual({ ok: true, value: { run, fingerprint, before } });
  });

  it.each(["> out.txt", "| less", "# my run", "\nThanks, Ana."])("ignores %j after it", (rest) => {
    const command = formatCommand(run, fingerprint);
    for (const text of [command, command.replaceAll('"', "")])
      expect(parseLinkOrCommand(`${text} ${rest}`)).toEqual({
        ok: true,
        value: { run, fingerprint },
      });
  });

  it.each([
    ['no scenario "figure-9"', "--scenario figure-9"],
    ["the number of nodes", "--seed 1"],
    ["the seed", "--seed x --nodes 3 --entries 1"],
    ["only a terminal accepts", "--scenario figure-8 --seed 5"],
    ["only a terminal accepts", "--seed 1 --nodes 3 --entries 1 --no-durable-vote"],
  ])("rejects a command with the reason: %s", (reason, flags) => {
    const parsed = parseLinkOrCommand(`raft simulate ${flags}`);
    expect(parsed.ok ? "accepted" : parsed.rule).toContain(reason);
  });
});
