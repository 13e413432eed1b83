name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  nightly:
    strategy:
      fail-fast: false
      matrix:
        target: [test-long, explore, fuzz, audit]
    runs-on: ubuntu-latest
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade test builds the last tag.
          fetch-depth: 0
      - run: sudo -E env "PATH=$PATH" make ${{ matrix.target }}
