/**
 * Holds the license notices that are compiled into the executable. The build replaces this module
 * with the value of its export.
 */

import { runBuildScript } from "../../base/os/build-script.ts";

/** The text of `raft help licenses`, which the build generates from the code that it bundles. */
export const LICENSE_NOTICES = runBuildScript("executable-licenses.ts");
