/** Measures whether a flood of datagrams causes elections among nodes with default timeouts. */
import { AttackerSocket, flood } from "../../support/e2e/attacker.ts";
import { runRaftBench } from "../raft-bench.ts";
import { measurement, type Scenario } from "../scenario.ts";

/** The scenario that floods the leader while a client appends. */
export const floodScenario: Scenario = {
  name: "flood",
  description: "closed-64 while an attacker sends the leader 20,000 datagrams per second",
  isDefault: false,
  usesLoopback: true,
  settings: {},
  async run(context) {
    const cluster = await context.startCluster();
    context.defer(AttackerSocket.closeAll);
    const { nodes: rows } = await (await cluster.client()).status();
    const [leader = 0, follower = 0] = (await cluster.roles()).map(
      (id) => rows.find((row) => row.id === id)?.address?.port,
    );
    const { term } = await cluster.leader();
    const seconds = 5 * context.seconds;
    const [datagrams, { measurements, verified }] = await Promise.all([
      // The flood lasts one second longer than the measurement, to cover the warm-up.
      flood(leader, follower, (seconds + 1) * 1_000),
      runRaftBench(cluster, { outstanding: 64, size: 100, seconds }),
    ]);
    const elections = measurement("elections", (await cluster.leader()).term - term, "");
    const rate = measurement("flood datagrams", datagrams / (seconds + 1), "/s");
    return { measurements: [elections, rate, ...measurements], verified };
  },
};
