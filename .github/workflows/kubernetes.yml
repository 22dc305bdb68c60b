# Runs the end-to-end tests on the oldest and the newest Kubernetes that devcluster/toolchain.py provides.
# test.yml covers the default version. These runs take hours, so they do not hold up pull requests.
name: kubernetes
on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  end-to-end:
    strategy:
      fail-fast: false
      matrix:
        kubernetes: ["1.29", "1.36"]
    runs-on: ubuntu-latest
    timeout-minutes: 350
    container:
      image: python:3.11-bookworm # The tests download reference servers and tools from Debian.
      options: --privileged --init # The test cluster runs its Pods in namespaces.
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The upgrade tests install released commits.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make proof STEPS=kubernetes-${{ matrix.kubernetes }}
