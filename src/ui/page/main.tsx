/** Starts the page. */

import { render } from "preact";

render(<main>raft</main>, document.getElementById("app")!);
