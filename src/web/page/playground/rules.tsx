/** Shows the switches of the rules, the code that each one removes, and which rules are off. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { describeSkippedActions } from "../../../teaching/playground/flip.ts";
import { type Edit, RULE_NAMES, type RuleName, RULES } from "../../../teaching/playground/rules.ts";
import { Dialog, Icon } from "../shell/controls.tsx";
import { diffOf } from "./diff.ts";
import type { ShownRun } from "./shown-run.ts";

interface RulesDialogProps {
  readonly shown: ShownRun;
  /** The rules that the user has switched off. They differ from those of `shown` while busy. */
  readonly rulesOff: readonly RuleName[];
  readonly isBusy: boolean;
  readonly onChange: (rulesOff: readonly RuleName[]) => void;
  readonly onClose: () => void;
}

/** Shows the five switches, and beside them the code of the rule that the user has last chosen. */
export function RulesDialog(props: RulesDialogProps): VNode {
  const { shown, rulesOff, isBusy, onChange, onClose } = props;
  const [current, setCurrent] = useState(rulesOff[0] ?? RULE_NAMES[0]!);
  const flip = (name: RuleName) => {
    setCurrent(name);
    onChange(
      rulesOff.includes(name) ? rulesOff.filter((off) => off !== name) : [...rulesOff, name],
    );
  };
  const handleKeyDown = ({ key, ctrlKey, metaKey, altKey, repeat }: KeyboardEvent) => {
    const name = RULE_NAMES[Number(key) - 1];
    if (name !== undefined && !(ctrlKey || metaKey || altKey || repeat)) flip(name);
  };
  const item = (name: RuleName, at: number) => {
    const { title, statement, section } = RULES[name];
    const isOn = !rulesOff.includes(name);
    return (
      <li key={name} data-is-current={name === current}>
        <button
          type="button"
          role="switch"
          title={`Switch this rule on or off (${at + 1})`}
          aria-label={title}
          aria-checked={isOn}
          aria-keyshortcuts={String(at + 1)}
          autofocus={name === current}
          onClick={() => flip(name)}
        >
          <span aria-hidden="true">{isOn ? "on" : "off"}</span>
        </button>
        <button
          type="button"
          class="quiet rule-summary"
          title="Show the code of this rule"
          aria-current={name === current}
          onClick={() => setCurrent(name)}
        >
          <span>
            <b>{title}</b> <span class="reference">({section})</span>
          </span>
          <span>{statement}</span>
          <Icon name="forward" />
        </button>
      </li>
    );
  };
  return (
    <Dialog
      title="Switch off a rule of Raft"
      class="rules"
      {...{ onClose }}
      onKeyDown={handleKeyDown}
    >
      <ul class="rule-list">{RULE_NAMES.map(item)}</ul>
      <RuleCode key={current} name={current} />
      <p role="status">{isBusy ? "Simulating…" : describeRun(shown)}</p>
      <button type="button" class="primary" onClick={onClose}>
        Back to the run
      </button>
    </Dialog>
  );
}

/** Says what a switch does, or after a flip, what it has done. */
function describeRun({ run, outcome: { violation }, flip }: ShownRun): string {
  if (flip === null)
    return "A switch repeats this run with the same actions, and Undo takes it back. Only this simulator has switches. A real node cannot be weakened.";
  const result =
    violation !== null
      ? `The run now ends at a violation of ${violation.property}.`
      : run.rulesOff.length > 0
        ? "The run violates nothing so far. A missing rule does harm only after the right faults, so try to cause them."
        : "All rules are on, and the run violates nothing.";
  return `${result} ${describeSkippedActions(flip)}`;
}

function RuleCode({ name }: { name: RuleName }): VNode {
  const { title, edits, defenses } = RULES[name];
  return (
    <section class="rule-code" aria-label="Code" tabIndex={0}>
      <h3>What switching off “{title}” changes</h3>
      <p class="muted">
        The lines with − are the real code of every node. The simulator runs the lines with + in
        their place.
      </p>
      <Diffs edits={edits} />
      <h3>
        The switch removes {defenses.length || "no"} other{" "}
        {defenses.length === 1 ? "check" : "checks"}
        {defenses.length > 1 && " (scroll down to see all)"}
      </h3>
      <p class="muted">
        {defenses.length === 0
          ? "Removing the rule is enough to show the damage."
          : "The real code has defenses that are not in the paper, and that would hide the damage."}
      </p>
      {defenses.map((defense, at) => (
        <div key={defense.description} class="defense">
          {defenses.length > 1 && (
            <b>
              Check {at + 1} of {defenses.length}
            </b>
          )}
          <p>{defense.description}</p>
          <Diffs edits={defense.edits} />
        </div>
      ))}
    </section>
  );
}

function Diffs({ edits }: { edits: readonly Edit[] }): VNode {
  const diff = (edit: Edit) => (
    <figure key={edit.find} class="diff">
      <figcaption>{edit.file}</figcaption>
      {diffOf(edit).map(({ change, text }, at) => (
        <div key={at} data-change={change}>
          <span aria-hidden="true">{{ removed: "−", added: "+", kept: "" }[change]}</span>
          <span class="visually-hidden">{change}: </span>
          <code>{text}</code>
        </div>
      ))}
    </figure>
  );
  return <>{edits.map(diff)}</>;
}

/** Names the rules that are off, on a button that opens the switches. */
export function RulesOff(props: {
  readonly rulesOff: readonly RuleName[];
  readonly onOpen: () => void;
}): VNode | null {
  const { rulesOff, onOpen } = props;
  if (rulesOff.length === 0) return null;
  return (
    <button
      type="button"
      class="rule-banner"
      data-tone="warning"
      data-is-long={rulesOff.length > 2}
      title="Show the switches and their code (B)"
      onMouseDown={(event) => event.preventDefault()}
      onClick={onOpen}
    >
      <Icon name="switchOff" />
      <span>
        <b>{rulesOff.length === 1 ? "Rule off:" : `${rulesOff.length} rules off:`}</b>{" "}
        {rulesOff.map((name) => RULES[name].title).join(" · ")}
      </span>
    </button>
  );
}
