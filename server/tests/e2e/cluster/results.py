#!/usr/bin/env python3
"""Prints the results of a conformance run by SIG. Fails unless each selected test had its expected result at once."""

import argparse
import collections
import hashlib
import json
import pathlib
import re
import shutil
import sys

COLUMNS = ["passed", "expected failure", "failed", "flaky", "unexpected pass", "not run"]
LINES = pathlib.Path(__file__).with_name("expected-failures.txt").read_text().splitlines()
EXPECTED_FAILURES = [line for line in LINES if line and not line.startswith("#")]

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("directory", type=pathlib.Path)
parser.add_argument("--start", metavar="BINARY", type=pathlib.Path, help="discard earlier results")
parser.add_argument("--resume", metavar="BINARY", type=pathlib.Path, help="fail unless the earlier results are of this binary")
parser.add_argument("--focus", default="", help="a regular expression that selects tests")
parser.add_argument("--remaining", action="store_true", help="print a focus for the tests that have failed or not run")
args = parser.parse_args()

if binary := args.start or args.resume:
    marker = args.directory / f"binary-{hashlib.sha256(binary.read_bytes()).hexdigest()}"
    if args.start:
        shutil.rmtree(args.directory, ignore_errors=True)
        args.directory.mkdir(parents=True)
        marker.touch()
    if not marker.exists() or (args.directory / "hashes-unverified").exists():
        sys.exit("The last run had another binary, or its members did not agree. Run without RESUME.")
    sys.exit()

# The attempts of each test: None for a pass, or the message of a failure.
tests, errors = {}, []
for report in sorted(args.directory.glob("*.json")):
    suites = json.loads(report.read_text())
    if not suites:
        errors.append(f"A test process crashed, so the verdicts of this run are only in {report.with_suffix('.log')}.")
        continue
    for spec in suites[0]["SpecReports"] or []:
        name = " ".join(text for text in (spec["ContainerHierarchyTexts"] or []) + [spec["LeafNodeText"]] if text)
        if "[Conformance]" in name and re.search(args.focus, name):
            attempts = tests.setdefault(name, [])
            if spec["State"] in ["passed", "failed", "panicked", "timedout"] and not suites[0]["SuiteConfig"]["DryRun"]:
                attempts.append(None if spec["State"] == "passed" else " ".join(spec.get("Failure", {}).get("Message", "").split()))
if not tests:
    sys.exit(f"No test matches {args.focus!r}.")


def verdict(name):
    attempts = tests[name]
    if not attempts:
        return "not run"
    if any(part in name for part in EXPECTED_FAILURES):
        return "unexpected pass" if None in attempts else "expected failure"
    return "failed" if None not in attempts else "passed" if set(attempts) == {None} else "flaky"


if args.remaining:
    print("|".join(re.sub(r"[][().*+?^$|{}\\]", r"\\\g<0>", name) + "$" for name in tests if verdict(name) in ["failed", "not run"]))
    sys.exit()

counts = collections.defaultdict(collections.Counter)
for name, attempts in sorted(tests.items()):
    counts[re.search(r"\[sig-([-\w]+)", name)[1]][verdict(name)] += 1
    if verdict(name) not in COLUMNS[:2]:
        errors.append(f"- {verdict(name)}: {name}" + "".join(f"\n  - {message[:300]}" for message in attempts if message))
counts["all"] = sum(counts.values(), collections.Counter())
print("| SIG |", " | ".join(COLUMNS), "|\n|---|" + "---:|" * len(COLUMNS))
for sig, count in counts.items():
    print(f"| {sig} |", " | ".join(str(count[column]) for column in COLUMNS), "|")
print("", *errors, sep="\n")
sys.exit(bool(errors))
