/** Holds the license notices that are compiled into the executable. */

import { runBuildScript } from "../../ui/bundle.ts" with { type: "macro" };

/** The text of `raft help licenses`, which the build generates from the code that it bundles. */
export const LICENSE_NOTICES = runBuildScript("executable-licenses.ts");
