/** Tests the check of local accounts behind nginx. */
import { chownSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { freePorts } from "../bench/free-ports.ts";
import { hasAccounts, UIDS } from "../support/e2e/accounts.ts";
import { until } from "../support/e2e/cluster-fixture.ts";
import { nginxArguments, nginxConfiguration } from "../support/e2e/nginx.ts";
import { createMachineWithKey, NO_KEY, ONE_NODE } from "../support/e2e/shared-machine.ts";

describe.skipIf(!hasAccounts)("the plain ports of a cluster with a key", () => {
  it.skipIf(Bun.which("nginx") === null)(
    "serve another user's reverse proxy only with a token",
    async () => {
      const { fixture, ana, ben, eve, http, spare, curl, start } = await createMachineWithKey();
      await start(ONE_NODE);
      const token = join(ana.cwd, "token");
      writeFileSync(token, "s3cret\n", { mode: 0o600 });
      chownSync(token, UIDS.ana, UIDS.ana);
      await fixture
        .start(["http", String(spare), "--http-token-file", token], ana)
        .waitForLine(/http\.listening/);
      const [proxy = 0] = await freePorts(1);
      const locations = Object.entries({ plain: http, token: spare }).map(
        ([name, port]) => `location /${name}/ { proxy_pass http://127.0.0.1:${port}/; }`,
      );
      const file = join(eve.cwd, "nginx.conf");
      writeFileSync(file, nginxConfiguration(proxy, locations.join(" ")), { mode: 0o644 });
      fixture.start(nginxArguments(eve.cwd, file), { ...eve, program: "nginx" });
      expect(
        await until(
          "nginx responds",
          async () => (await curl(ana, `127.0.0.1:${proxy}/plain/log`)) || false,
        ),
      ).toMatch(NO_KEY);
      const bearer = ["-H", "Authorization: Bearer s3cret"];
      expect(await curl(ben, ...bearer, `127.0.0.1:${proxy}/token/log`)).toContain("secret");
    },
  );
});
