// This folder's files are placeholders. The compiled library takes their place in a tarball, and
// in an installation from Git. See ../../git-package.ts.
throw new Error(
  [
    "raft-lan was installed without its build step, so it has no library and no executable",
    "Uninstall it, and then install it in one of these ways:",
    "- With npm from its Git address, without --ignore-scripts or the setting ignore-scripts.",
    "  npm 12 also needs this line in your project's .npmrc: allow-git=root",
    "- From its tarballs, which need no scripts. To build them, run this in a clone of raft:",
    "    npm ci && npm run packages",
  ].join("\n"),
);
