/** Declares prom-client's individual collectors, for which the package has no types. */

declare module "prom-client/lib/metrics/*" {
  import type { Registry } from "prom-client";

  export default function register(registry: Registry): void;
}
