/** Keeps a double click from doing two different things. */

/**
 * Ignores the rest of a double click if its first click has replaced the button. Otherwise a double
 * click on Edit would also press Save, and one on Crash would also press Restart. A button that
 * keeps its place and its tooltip, such as "Next step", receives every click.
 *
 * @returns A function that removes the listeners.
 */
export function ignoreStrayClicks(): () => void {
  let first: { readonly button: HTMLButtonElement; readonly title: string } | null = null;
  const handlePress = (event: MouseEvent) => {
    const button = event.target instanceof Element ? event.target.closest("button") : null;
    // The browser counts the quick clicks at one position in `detail`.
    if (event.detail <= 1) first = button && { button, title: button.title };
    else if (first !== null && (button !== first.button || button.title !== first.title)) {
      event.preventDefault();
      event.stopPropagation();
    }
  };
  const controller = new AbortController();
  const options = { capture: true, signal: controller.signal };
  // The focus would move as soon as the mouse button goes down.
  document.addEventListener("mousedown", handlePress, options);
  document.addEventListener("click", handlePress, options);
  return () => controller.abort();
}
