/**
 * Lets any number of calls listen to one abort signal.
 *
 * A program may pass one signal to thousands of concurrent calls. Node.js warns of a memory leak
 * from the eleventh listener of a signal on, and searches all listeners whenever one is added. The
 * calls therefore share a single listener.
 */

/** The registered abort handlers by signal, in the order in which they were added. */
const handlersBySignal = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls `handler` when `signal` is aborted. Like `addEventListener`, it never calls the handler if
 * the signal has been aborted already, so check that first.
 *
 * @param handler - Must not throw, and must not be a handler of this signal already.
 * @returns A function that removes the handler. Calling it again has no effect.
 */
export function onAbort(signal: AbortSignal | undefined, handler: () => void): () => void {
  if (signal === undefined || signal.aborted) return () => {};
  const handlers = handlersBySignal.get(signal) ?? new Set();
  if (handlers.size === 0) {
    handlersBySignal.set(signal, handlers);
    signal.addEventListener("abort", handleAbort);
  }
  handlers.add(handler);
  return () => {
    if (!handlers.delete(handler) || handlers.size > 0) return;
    handlersBySignal.delete(signal);
    signal.removeEventListener("abort", handleAbort);
  };
}

function handleAbort(this: AbortSignal): void {
  for (const handler of handlersBySignal.get(this) ?? []) handler();
}
