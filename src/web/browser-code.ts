/**
 * Holds the code that runs in a browser. The build replaces this module with the values of its
 * exports, so only a run from source calls the bundler.
 */

import { bundle } from "./bundle.ts";

/** The script of the page, and the licenses of its libraries. */
export const SCRIPT = bundle("page/main.tsx");

/** The style sheet of the page. */
export const STYLE = bundle("page/style.css");

/** The code of the worker, and the licenses of its libraries. */
export const WORKER = bundle("worker/main.ts");
