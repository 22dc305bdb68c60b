# Publishes a release when a tag v* is pushed: images for amd64 and arm64 with their SBOMs, charts as OCI artifacts,
# the sdist, manylinux wheels, the kubectl plugin and install.yaml. The charts and install.yaml name the published
# images. Everything is signed with the workflow's identity.
#
# Set the variable REGISTRY (host and path, such as registry.example.com/redoubt) and the secrets REGISTRY_USER and
# REGISTRY_PASSWORD. `make release-check` builds a release on one machine and uploads nothing.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
  id-token: write
env:
  REGISTRY: ${{ vars.REGISTRY }}
defaults:
  run:
    shell: bash # This turns on pipefail.
jobs:
  preconditions:
    runs-on: ubuntu-latest
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
      - run: tools/base-image check
      - run: |
          : "${REGISTRY:?Set the repository variable REGISTRY.}"
      - run: |
          grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" pyproject.toml ||
            { echo "The tag $GITHUB_REF_NAME does not match the version in pyproject.toml." >&2; exit 1; }

  test:
    needs: preconditions
    uses: ./.github/workflows/test.yml

  # pyproject.toml configures cibuildwheel. The profile-guided build runs the server, so it needs native runners.
  wheels:
    needs: test
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    permissions:
      contents: read
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        python: [cp314]
    steps:
      - uses: actions/checkout@v5
      - run: REDOUBT_REVISION=${GITHUB_SHA::8} pipx run --spec 'cibuildwheel>=4.3,<5' cibuildwheel --output-dir wheelhouse
        env:
          CIBW_BUILD: ${{ matrix.python }}-manylinux_*
          CIBW_ARCHS: native
      - uses: actions/upload-artifact@v6
        with:
          name: wheel-${{ matrix.python }}-${{ matrix.runner }}
          path: wheelhouse/*.whl
          if-no-files-found: error

  # Each native runner pushes the images that it has just run, with the tag VERSION-ARCHITECTURE.
  images:
    needs: test
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    permissions:
      contents: read
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    env:
      ARCHITECTURE: ${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@v5
      - run: printf 'VERSION=%s\nHOST=%s\n' "${GITHUB_REF_NAME#v}" "${REGISTRY%%/*}" >>"$GITHUB_ENV"
      - run: tools/image
      - run: tools/check-images images
      - uses: docker/login-action@v4
        with:
          registry: ${{ env.HOST }}
          username: ${{ secrets.REGISTRY_USER }}
          password: ${{ secrets.REGISTRY_PASSWORD }}
      - run: |
          for name in redoubt-server redoubt-operator; do docker tag "$name:$VERSION" "$name:$VERSION-$ARCHITECTURE"; done
          VERSION=$VERSION-$ARCHITECTURE tools/publish "$REGISTRY" >"images/images-$ARCHITECTURE.txt"
      - uses: actions/upload-artifact@v6
        with:
          name: images-${{ matrix.architecture }}
          path: images
          if-no-files-found: error

  # The tag VERSION appears only after every image and wheel has passed its check.
  manifests:
    needs: [images, wheels]
    runs-on: ubuntu-latest
    permissions:
      id-token: write
    strategy:
      matrix:
        name: [redoubt-server, redoubt-operator]
    env:
      NAME: ${{ matrix.name }}
    steps:
      - uses: sigstore/cosign-installer@v3
      - uses: actions/download-artifact@v7
        with:
          pattern: images-*
          merge-multiple: true
      - run: printf 'VERSION=%s\nHOST=%s\n' "${GITHUB_REF_NAME#v}" "${REGISTRY%%/*}" >>"$GITHUB_ENV"
      - uses: docker/login-action@v4
        with:
          registry: ${{ env.HOST }}
          username: ${{ secrets.REGISTRY_USER }}
          password: ${{ secrets.REGISTRY_PASSWORD }}
      - run: |
          images=()
          for architecture in amd64 arm64; do
            image=$(grep -F "/$NAME:" "images-$architecture.txt")
            cosign attest --yes --type cyclonedx --predicate "$NAME-$architecture.cdx.json" "$image"
            images+=("$image")
          done
          docker buildx imagetools create --tag "$REGISTRY/$NAME:$VERSION" "${images[@]}"
          digest=$(docker buildx imagetools inspect --format '{{json .Manifest}}' "$REGISTRY/$NAME:$VERSION" | jq -r .digest)
          cosign sign --yes --recursive "$REGISTRY/$NAME@$digest"

  packages:
    needs: manifests
    runs-on: ubuntu-24.04
    env:
      PIP_CONSTRAINT: ${{ github.workspace }}/constraints.txt
    steps:
      - uses: actions/checkout@v5
      # pip selects the plugin's packages for this Python, so it must be the oldest that the plugin supports.
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: sigstore/cosign-installer@v3
      - run: make install
      - run: IMAGES=0 WHEELS=0 tools/release dist
        env:
          ADDRESS: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
      - uses: actions/download-artifact@v7
        with:
          pattern: "{wheel,images}-*"
          path: dist
          merge-multiple: true
      - run: printf 'HOST=%s\n' "${REGISTRY%%/*}" >>"$GITHUB_ENV"
      # helm and cosign use docker's credentials.
      - uses: docker/login-action@v4
        with:
          registry: ${{ env.HOST }}
          username: ${{ secrets.REGISTRY_USER }}
          password: ${{ secrets.REGISTRY_PASSWORD }}
      - run: IMAGES=0 tools/publish "$REGISTRY" dist/*.tgz >charts.txt
      - run: xargs -n 1 cosign sign --yes <charts.txt
      - run: for file in dist/*; do cosign sign-blob --yes --bundle "$file.sigstore.json" "$file"; done
      - run: gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --generate-notes
        env:
          GH_TOKEN: ${{ github.token }}
