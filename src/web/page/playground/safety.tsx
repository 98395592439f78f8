/** Shows the five safety properties of Figure 3, which the simulator checks throughout a run. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { formatNumber } from "../../../base/text.ts";
import type { SafetyStatus } from "../../../teaching/playground/safety.ts";
import { Dialog, Icon } from "../shell/controls.tsx";

interface SafetyChecksProps {
  readonly properties: readonly SafetyStatus[];
  /** The description of each failed check that is none of the five properties. */
  readonly otherFailures: readonly string[];
  readonly hasAllRules: boolean;
}

/** Lists the properties on one button, which opens their explanation. */
export function SafetyChecks({ properties, otherFailures, hasAllRules }: SafetyChecksProps): VNode {
  const [isOpen, setOpen] = useState(false);
  const total = properties.reduce((sum, { checks }) => sum + checks, 0);
  const failures = [
    ...new Set(properties.flatMap(({ violation }) => violation?.description ?? [])),
    ...otherFailures,
  ];
  const isViolated = failures.length > 0;
  return (
    <>
      <button
        type="button"
        class="quiet safety"
        title="Explain the safety properties"
        onClick={() => setOpen(true)}
      >
        {properties.map((property) => (
          <PropertyName key={property.name} {...property} />
        ))}
        <u data-is-violated={isViolated}>
          {isViolated ? "A check has failed" : `${formatChecks(total)} passed`}
        </u>
      </button>
      {isOpen && (
        <Dialog title="Safety properties" class="safety-details" onClose={() => setOpen(false)}>
          <p>
            Raft guarantees these five properties (Figure 3 of the paper). The simulator checks them
            as the nodes change. You can stop the cluster, but while all rules are on, nothing that
            you do here should break one of them.
          </p>
          <dl>
            {properties.map((property) => (
              <div key={property.name}>
                <dt>
                  <PropertyName {...property} />{" "}
                  <small>{formatChecks(property.checks)} so far</small>
                </dt>
                <dd>{property.statement}</dd>
              </div>
            ))}
          </dl>
          {isViolated && (
            <p data-is-violated>
              {failures.join(". ")}.{" "}
              {hasAllRules || otherFailures.length > 0
                ? "You have found a bug in raft. Please report it with the link from Share."
                : "A rule is off, so this is what Raft would do without it."}
            </p>
          )}
        </Dialog>
      )}
    </>
  );
}

function PropertyName({ name, violation }: SafetyStatus): VNode {
  return (
    <span class="safety-property" data-is-violated={violation !== null}>
      <Icon name={violation === null ? "check" : "close"} />
      {name}
      <span class="visually-hidden">{violation === null ? " holds." : " is violated."}</span>
    </span>
  );
}

function formatChecks(count: number): string {
  return `${formatNumber(count)} ${count === 1 ? "check" : "checks"}`;
}
