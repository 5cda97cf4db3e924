# Runs `make check` and `make test`. This workflow passes actionlint, but it has not run on GitHub yet.
# `.ci/run` is the larger check, which needs root and about half an hour.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check-and-test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      # With CI=true the test runner fails every test that is skipped for lack of root or of a program. Only `.ci/run` provides them all.
      CI: 'false'
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 24
          cache: npm
      - name: Install the programs that the tests drive
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends busybox-static etcd-client nftables skopeo slirp4netns uidmap umoci
      - name: Allow user namespaces, in which the sandbox runs pods
        run: sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0
      - run: make check
      - run: make test
