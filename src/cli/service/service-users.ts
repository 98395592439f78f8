/** Tells the etcd port and the HTTP port which accounts of this machine they may serve. */

import { type AccessPolicy, dependsOnUser, type Operation } from "../../base/access.ts";
import { orNull } from "../../base/os/disk.ts";
import { userAtHost } from "../../base/os/host.ts";
import { mayRead } from "../../base/os/posix/file-readers.ts";
import { defaultKeyPaths, findKey, serviceKeyPath } from "../../client/lookup/key-file.ts";
import { acceptedKeys, type ClusterKey, hasSameSecret } from "../../network/transport/key.ts";
import { testSocketOwners } from "../../service/listen.ts";
import { LocalUsers } from "../../service/local-users.ts";
import type { ClusterTarget } from "../cluster/target.ts";
import type { CommandContext } from "../command.ts";
import { isChildService } from "./service-command.ts";

/** The interval at which a port reloads the key, which a standalone gateway reads from its file. */
const KEY_RELOAD_INTERVAL_MS = 500;

/**
 * Creates the check of local accounts for a service of `target`.
 *
 * @param demo - Returns the parts of the policy that do not depend on the key.
 * @param isKeyOptional - Asks the nodes whether an operation needs no key yet. Only the HTTP
 *   gateway passes it.
 */
export function createLocalUsers(
  target: ClusterTarget,
  demo: () => Omit<AccessPolicy, "hasKey">,
  context: CommandContext,
  isKeyOptional: ((operation: Operation) => Promise<boolean>) | null = null,
): LocalUsers {
  const { machine, clock } = context;
  testSocketOwners();
  let { key } = target;
  let reloadAtMs = -Infinity;
  const currentKey = (): ClusterKey => {
    if (clock.monotonicMs() < reloadAtMs) return key;
    reloadAtMs = clock.monotonicMs() + KEY_RELOAD_INTERVAL_MS;
    return (key = target.reloadKey() ?? key);
  };
  // The etcd port learns from its member when the rotation to a first key ends. A gateway needs no
  // member, so it checks from the start, except while the nodes say that the key is optional.
  const asksNodes = isKeyOptional !== null;
  const hasKey = (): boolean => currentKey().auth === "key" || (asksNodes && key.previous !== null);
  // Check the content too, because any user may be able to create a file at one of the paths.
  const holdsKey = (path: string): boolean => {
    const found = orNull(() => findKey(path, machine));
    return found !== null && acceptedKeys(found.key).some((each) => hasSameSecret(each, key));
  };
  const keyPaths = (): readonly string[] =>
    target.keyPath === null
      ? [serviceKeyPath(machine, target.cluster) ?? [], defaultKeyPaths(machine)].flat()
      : [target.keyPath];
  return new LocalUsers({
    policy: () => (hasKey() ? KEY_POLICY : { ...demo(), hasKey: false }),
    mayReadKey: (uid) => keyPaths().some((path) => mayRead(uid, path) && holdsKey(path)),
    userHost: userAtHost(),
    isStandalone: !isChildService(context),
    isOpenToAll: async (operation) =>
      asksNodes &&
      key.auth === "none" &&
      !dependsOnUser({ ...demo(), hasKey: false }) &&
      isKeyOptional(operation),
    clock,
  });
}

const KEY_POLICY: AccessPolicy = { hasKey: true, isDemo: false, isInsecure: false };
