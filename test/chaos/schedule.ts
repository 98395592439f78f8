/**
 * Lists all campaigns in the order in which they run.
 *
 * The campaigns that usually reach their target within their share of an hour come first, because
 * the time that they do not use goes to the later campaigns.
 */

import { determinismCampaign } from "./campaigns/determinism.ts";
import { diskFaultsCampaign } from "./campaigns/disk-faults.ts";
import { failoverCampaign } from "./campaigns/failover.ts";
import { bootstrapCampaign } from "./campaigns/bootstrap.ts";
import { fuzzCampaign } from "./campaigns/fuzz.ts";
import { killCampaign } from "./campaigns/kill.ts";
import { kvCampaign } from "./campaigns/kv.ts";
import { linearizableCampaign } from "./campaigns/linearizable.ts";
import { identityCampaign } from "./campaigns/identity.ts";
import { lockCampaign } from "./campaigns/lock.ts";
import { lossCampaign } from "./campaigns/loss.ts";
import type { Campaign } from "./campaign.ts";
import { partialCampaign } from "./campaigns/partial.ts";
import { pauseCampaign } from "./campaigns/pause.ts";
import { mutationCampaign } from "./campaigns/mutation.ts";
import { powerCutsCampaign } from "./campaigns/power-cuts.ts";
import { livenessCampaign, simulatedCampaign } from "./campaigns/simulated.ts";
import { stateMachineCampaign } from "./campaigns/state-machine.ts";

/**
 * The campaigns that run first, one at a time, because they measure speed or keep two CPU cores
 * busy.
 */
export const SERIAL_CAMPAIGNS: readonly Campaign[] = [
  kvCampaign,
  mutationCampaign,
  partialCampaign,
  lossCampaign,
  linearizableCampaign,
  failoverCampaign,
  killCampaign,
];

/**
 * Two lists of campaigns that run in parallel with each other, after the serial campaigns. The
 * first list uses real processes, which mostly wait. The second list keeps one CPU core busy.
 */
export const PARALLEL_GROUPS: readonly (readonly Campaign[])[] = [
  [
    lockCampaign,
    stateMachineCampaign,
    identityCampaign,
    diskFaultsCampaign,
    pauseCampaign,
    powerCutsCampaign,
  ],
  [bootstrapCampaign, fuzzCampaign, determinismCampaign, livenessCampaign, simulatedCampaign],
];

/** All campaigns, in the order of the scoreboard. */
export const CAMPAIGNS: readonly Campaign[] = [SERIAL_CAMPAIGNS, ...PARALLEL_GROUPS].flat();
