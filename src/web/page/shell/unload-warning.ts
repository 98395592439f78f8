/** Protects input that exists only in the page. */

import { useLayoutEffect } from "preact/hooks";

/** Makes the browser ask before it reloads, leaves or closes the page. */
export function useUnloadWarning(isEnabled: boolean): void {
  useLayoutEffect(() => {
    if (!isEnabled) return;
    const warn = (event: Event) => event.preventDefault();
    addEventListener("beforeunload", warn);
    return () => removeEventListener("beforeunload", warn);
  }, [isEnabled]);
}
