#!/usr/bin/env python3
"""Summarizes the reports of conformance runs. The latest verdict of each test counts.

usage: results.py DIRECTORY                     print a table by SIG and the failures; fail unless all tests have passed
       results.py DIRECTORY --remaining REGEX   print a focus for the matching tests that have not passed
"""

import collections
import json
import pathlib
import re
import sys

VERDICTS = {"passed": "passed", "failed": "failed", "panicked": "failed"}
COLUMNS = ["passed", "failed", "not run"]

tests = {}
for report in sorted(pathlib.Path(sys.argv[1]).glob("*.json")):
    suites = json.loads(report.read_text())
    if not suites:
        print(f"A test process crashed, so the verdicts of this run are only in {report.with_suffix('.log')}.", file=sys.stderr)
        continue
    suite = suites[0]
    for spec in suite["SpecReports"] or []:
        name = " ".join(text for text in (spec["ContainerHierarchyTexts"] or []) + [spec["LeafNodeText"]] if text)
        if "[Conformance]" in name:
            tests.setdefault(name, ("not run", ""))
            if spec["State"] in VERDICTS and not suite["SuiteConfig"]["DryRun"]:
                tests[name] = (VERDICTS[spec["State"]], " ".join(spec.get("Failure", {}).get("Message", "").split()))

if len(sys.argv) > 2:
    remaining = [name for name, (verdict, _) in tests.items() if verdict != "passed" and re.search(sys.argv[3], name)]
    print("|".join(re.sub(r"[][().*+?^$|{}\\]", r"\\\g<0>", name) + "$" for name in remaining))
    sys.exit()

counts = collections.defaultdict(collections.Counter)
for name, (verdict, _) in sorted(tests.items()):
    counts[re.search(r"\[sig-([-\w]+)", name)[1]][verdict] += 1
counts["all"] = sum(counts.values(), collections.Counter())
print("| SIG |", " | ".join(COLUMNS), "|\n|---|---:|---:|---:|")
for sig, count in counts.items():
    print(f"| {sig} |", " | ".join(str(count[column]) for column in COLUMNS), "|")
print()
for name, (verdict, message) in sorted(tests.items()):
    if verdict == "failed":
        print(f"- {name}\n  - {message[:300]}")
sys.exit(counts["all"]["passed"] != len(tests))
