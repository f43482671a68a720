# The gate for each pull request, `night` each night, and `release` each week and for a tag:
# docs/internals/testing.md.
name: ci

on:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
    - cron: "17 12 * * 6"
  workflow_dispatch:
    inputs:
      level:
        type: choice
        options: [night, release]
  workflow_call:
    inputs:
      level:
        type: string
        required: true

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    if: github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: rustup toolchain install
      - run: .ci/run gate

  rows:
    if: github.event_name != 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    env:
      LEVEL: ${{ inputs.level || (github.event.schedule == '17 12 * * 6' && 'release' || 'night') }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # Old releases are built from the history, and cargo cannot install from a shallow clone.
          fetch-depth: 0
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      # The runner has an older Maven, which fetches this one.
      - name: Install Maven
        working-directory: ${{ runner.temp }}
        env:
          VERSION: 3.10.3
        run: |
          mvn --batch-mode --quiet --strict-checksums dependency:unpack -DoutputDirectory=. \
            -DmarkersDirectory=. "-Dartifact=org.apache.maven:apache-maven:$VERSION:tar.gz:bin"
          echo "$PWD/apache-maven-$VERSION/bin" >> "$GITHUB_PATH"
      - uses: mamba-org/setup-micromamba@v2
      - uses: google-github-actions/setup-gcloud@v3
        with:
          install_components: pubsub-emulator
      - name: Install tools
        run: |
          rustup toolchain install
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends debian-archive-keyring
      # Some rows install Debian packages, or make namespaces and mounts, so the run is root's. A hosted
      # runner has no cgroup v1, which Kubernetes needs here. Any other row that does not run fails the job.
      - name: Run the rows
        run: |
          git config --global --add safe.directory '*'
          words=("$LEVEL")
          [ "$LEVEL" = night ] || words+=(--without kubernetes)
          sudo --preserve-env env "PATH=$PATH" .ci/run "${words[@]}"
      - name: Keep the programs that differ
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: differences
          path: target/ci/differences
          if-no-files-found: ignore
