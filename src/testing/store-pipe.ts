/** Simulates the pipe between a node and its store service. */

import type { EtcdServer } from "../kv/etcd/server/server.ts";
import type { SimMachine } from "../sim/machine.ts";
import type { SimProcess } from "../sim/process.ts";

/**
 * Gives the later node processes of a machine a store service. A call waits while either process is
 * paused, and is lost if either is killed.
 *
 * @param findService - Returns the service as it is now, or undefined if none has loaded the store.
 */
export function attachStoreService(
  machine: SimMachine,
  findService: () => { readonly api: EtcdServer; readonly process: SimProcess } | undefined,
): void {
  machine.overrides.services = {
    reports: () => [],
    callStore(body, readIndex, respond) {
      const service = findService();
      if (service?.process.alive !== true) return respond(null);
      const { clock } = machine.process!;
      service.process.clock.defer(() => {
        void service.api
          .handleNative(body, readIndex)
          .then((replies) => clock.defer(() => respond(replies)));
      });
    },
  };
}
