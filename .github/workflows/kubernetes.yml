# Runs the end-to-end tests on the oldest and the newest Kubernetes that devcluster/toolchain.py pins, and on the
# three minor versions that the Kubernetes project currently maintains.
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
        kubernetes: ["1.29", "1.37"]
    runs-on: ubuntu-latest
    timeout-minutes: 350
    container:
      image: python:3.14-bookworm # The tests download reference servers and tools from Debian.
      options: --privileged --init # The test cluster runs its Pods in namespaces.
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The upgrade tests install released commits.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make proof STEPS=kubernetes-${{ matrix.kubernetes }}

  # The versions follow the release markers, so this list does not age.
  maintained:
    strategy:
      fail-fast: false
      matrix:
        behind: [0, 1, 2] # Minor versions behind the latest release.
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container:
      image: python:3.14-bookworm
      options: --privileged --init
    env:
      BEHIND: ${{ matrix.behind }}
      ETCD: v3.6.5
      KUBEBUILDER_ASSETS: /opt/kubernetes
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Download the control plane
        shell: bash # This turns on pipefail.
        run: |
          releases=https://dl.k8s.io/release
          latest=$(curl -fsSL "$releases/stable.txt" | cut -d. -f2)
          version=$(curl -fsSL "$releases/stable-1.$((latest - BEHIND)).txt")
          echo "REDOUBT_KUBERNETES=${version#v}" | tee -a "$GITHUB_ENV"
          mkdir -p "$KUBEBUILDER_ASSETS"
          cd "$KUBEBUILDER_ASSETS"
          for name in kube-apiserver kube-controller-manager kube-scheduler kubectl; do
            curl -fsSLO "$releases/$version/bin/linux/amd64/$name"
            chmod +x "$name"
          done
          curl -fsSL "https://github.com/etcd-io/etcd/releases/download/$ETCD/etcd-$ETCD-linux-amd64.tar.gz" |
            tar -xz --no-same-owner --strip-components=1 "etcd-$ETCD-linux-amd64/etcd"
      - run: make test-e2e
