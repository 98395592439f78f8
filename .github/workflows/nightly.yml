# Looks for bugs with seeds that CI does not use, and reports which code the tests reach. Neither
# job blocks a change. A failed search prints its seed and the command that repeats it.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  explore:
    uses: ./.github/workflows/ci.yml
    with:
      script: explore
