# Builds and tries the packages. For a tag, it attaches them to a draft release: docs/internals/releasing.md.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  checks:
    if: github.ref_type == 'tag'
    uses: ./.github/workflows/ci.yml
    with:
      level: release

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - name: Install tools
        run: |
          rustup toolchain install
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends debian-archive-keyring debootstrap lintian
      # A binary that is linked on the runner would need the runner's newer glibc.
      - name: Compile in the image's build stage
        run: |
          docker build --file deploy/docker/Dockerfile --target build --tag phalanx-build \
            --build-arg PGO=true --build-arg "PHALANX_BUILD=$(git rev-parse --short=8 HEAD)" .
          docker cp "$(docker create phalanx-build):/image/usr/local/bin/phalanx" "$RUNNER_TEMP/phalanx"
      - name: Build the packages
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
        run: deploy/package/build --binary "$RUNNER_TEMP/phalanx" ${TAG:+--release "$TAG"}
      - name: Try the packages
        run: |
          deploy/package/try target/packages
          lintian --profile debian --fail-on error target/packages/*.deb
          sudo deploy/package/try-deb target/packages/*.deb
          deploy/docker/try-image "$RUNNER_TEMP/phalanx"
          loaded=$(docker load --quiet --input target/packages/*-image-*.tar.gz)
          docker run --rm --network none "${loaded##* }" demo
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/packages
          if-no-files-found: error

  source:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # Cargo cannot fetch from a shallow clone.
          fetch-depth: 0
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: rustup toolchain install
      - run: cargo package --locked -p phalanx-levels -p phalanx-proto -p phalanx-client
      - run: deploy/package/try-source

  # A job of its own, so that no build script of a dependency runs with a token that may write.
  draft:
    if: github.ref_type == 'tag'
    needs: [checks, packages, source]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check --strict SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Phalanx ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)." ./*
