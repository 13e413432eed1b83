"""Queries the Prometheus of test.sh.

usage: prometheus.py metrics DASHBOARD [EXCEPTION..]    every panel and every metric of every rule has data
       prometheus.py firing ALERT
"""

import json
import re
import sys
from urllib.parse import urlencode
from urllib.request import urlopen


def get(path, **parameters):
    with urlopen(f"http://127.0.0.1:9090/api/v1/{path}?{urlencode(parameters)}") as response:
        return json.load(response)["data"]


def require(query):
    if not get("query", query=query)["result"]:
        sys.exit(f"no data for {query}")


command, argument, *exceptions = sys.argv[1:]
if command == "firing":
    require(f'ALERTS{{alertname="{argument}", alertstate="firing"}}')
else:
    rules = [rule for group in get("rules")["groups"] for rule in group["rules"]]
    assert rules and all(rule["health"] == "ok" for rule in rules), rules
    for metric in {name for rule in rules for name in re.findall(r"(\w+)\{", rule["query"])} - set(exceptions):
        require(metric)
    require("holdfast_version")
    with open(argument) as dashboard:
        for panel in json.load(dashboard)["panels"]:
            require(panel["targets"][0]["expr"].replace("$job", "holdfast").replace("$__rate_interval", "1m"))
