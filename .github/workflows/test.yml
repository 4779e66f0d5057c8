# Runs `npm test` on Linux, and the application of test/systems on macOS and Windows. Every night
# it simulates fresh seeds, and once a week it runs `.ci/run --all`. Started by hand, it runs all of
# that. See test/README.md.
name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    # The conditions of the jobs repeat these texts.
    - cron: "47 1 * * *"
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  linux:
    if: github.event.schedule != '47 1 * * *'
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 20 # the oldest that Holdfast supports
      - run: npm test

  simulate:
    if: github.event.schedule == '47 1 * * *' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    env:
      SIMULATION: --shape all --seeds 5000
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - name: Simulate fresh seeds
        timeout-minutes: 240 # on the step, so that the next one still runs after a hang
        shell: bash # with pipefail
        run: |
          read -ra options <<<"$SIMULATION"
          npm run simulate -- "${options[@]}" 2>&1 | tee "$RUNNER_TEMP/simulation.log"
      - name: Print how to replay the failure
        if: failure()
        shell: bash
        run: |
          log=$RUNNER_TEMP/simulation.log
          replay=$(sed -n 's/^replay: //p' "$log")
          # A crash or a hang names no seed, so the whole run has to be repeated.
          whole="npm run simulate -- $SIMULATION $(sed -n 's/^fresh seeds: //p' "$log")"
          tee -a "$GITHUB_STEP_SUMMARY" <<END
          To replay this failure, with Node.js $(node --version):

              git checkout $GITHUB_SHA
              ${replay:-$whole}
          END

  all:
    if: github.event.schedule == '17 3 * * 1' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        node: ["20", current] # the oldest that Holdfast supports, and the newest
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container:
      image: node:${{ matrix.node }}-bookworm # .ci/run installs Debian's packages
      options: --init --privileged # tests create namespaces, mount small disks and trace processes
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests of upgrades build earlier releases
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run --all

  application:
    if: github.event.schedule != '47 1 * * *'
    strategy:
      fail-fast: false
      matrix:
        system: [macos-latest, windows-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm run build
      - run: npx vitest run --config test/systems/native.config.ts
