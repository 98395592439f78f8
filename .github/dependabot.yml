# Proposes updates once a week.
version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule: { interval: weekly }
    # With npm's min-release-age=7, `npm ci` fails while a locked version is younger than that.
    cooldown: { default-days: 7 }
    groups:
      # The runtime is part of the executable, so it gets a pull request of its own.
      bun:
        patterns: [bun, "@types/bun"]
      libraries:
        update-types: [minor, patch]
  - package-ecosystem: github-actions
    directory: /
    schedule: { interval: weekly }
  - package-ecosystem: docker
    directory: /build/container
    schedule: { interval: weekly }
  - package-ecosystem: docker-compose
    directory: /build/container
    schedule: { interval: weekly }
