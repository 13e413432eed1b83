#!/bin/sh
# Wraps rustc, and adds libFuzzer's coverage counters to the libraries under test.
case $CARGO_CRATE_NAME in
holdfast_fuzz | holdfast_testkit) ;;
holdfast_*)
  set -- "$@" -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=3 -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters
  ;;
esac
exec "$@"
