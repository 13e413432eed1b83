name: CI
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: ~/.cache/holdfast
          key: tools-${{ hashFiles('.ci/tools.sh', '**/go.sum', 'Cargo.lock') }}
          restore-keys: tools-
      - uses: Swatinem/rust-cache@v2
      - run: .ci/run
