//! Rows of pods.

use super::*;

#[test]
fn a_table_shows_a_running_pod() {
    let pod = "
        spec:
          nodeName: n1
          containers: [{name: web, image: nginx}, {name: log, image: log}]
          readinessGates: [{conditionType: a}, {conditionType: b}]
        status:
          phase: Running
          podIPs: [{ip: 10.0.0.7}, {ip: 'fd00::7'}]
          conditions: [{type: a, status: 'True'}, {type: b, status: 'False'}]
          containerStatuses:
          - name: web
            ready: true
            restartCount: 3
            state: {running: {startedAt: 2026-01-10T11:59:00Z}}
            lastState: {terminated: {exitCode: 1, finishedAt: 2026-01-10T11:58:55Z}}
          - {name: log, ready: false, restartCount: 0, state: {running: {}}}";
    assert_eq!(
        cells("", "Pod", pod),
        json!([
            "web",
            "1/2",
            "Running",
            "3 (65s ago)",
            "5m",
            "10.0.0.7",
            "n1",
            "<none>",
            "1/2"
        ])
    );
}

#[test]
fn many_readiness_gates_and_sidecars_are_counted() {
    let names = || (0..10_000).map(|number| number.to_string());
    let all = |make: fn(String) -> Value| -> Value { names().map(make).collect() };
    let pod = json!({
        "spec": {
            "readinessGates": all(|name| json!({ "conditionType": name })),
            "initContainers": all(|name| json!({ "name": name, "restartPolicy": "Always" })),
        },
        "status": {
            "conditions": all(|name| json!({ "type": name, "status": "True" })),
            "initContainerStatuses":
                all(|name| json!({ "name": name, "started": true, "ready": true })),
        },
    });
    let table = object_table(
        &kind("", "Pod"),
        &pod,
        IncludeObject::None,
        false,
        json!({}),
        NOW,
    );
    let cells = &table["rows"][0]["cells"];
    assert_eq!(cells[1], "10000/10000");
    assert_eq!(cells[8], "10000/10000");
}

#[test]
fn pod_status_shows_the_waiting_or_termination_reason() {
    let status = |pod: &str| cells("", "Pod", pod)[2].clone();
    let container = |state: &str| format!("containerStatuses: [{{name: a, state: {state}}}]");
    let with = |state: &str| status(&format!("status: {{phase: Running, {}}}", container(state)));
    assert_eq!(status("status: {phase: Pending}"), "Pending");
    assert_eq!(
        status("status: {phase: Failed, reason: Evicted}"),
        "Evicted"
    );
    assert_eq!(
        with("{waiting: {reason: CrashLoopBackOff}}"),
        "CrashLoopBackOff"
    );
    assert_eq!(with("{terminated: {reason: Error, exitCode: 1}}"), "Error");
    assert_eq!(with("{terminated: {signal: 9, exitCode: 137}}"), "Signal:9");
    assert_eq!(with("{terminated: {exitCode: 3}}"), "ExitCode:3");
    assert_eq!(
        status(
            "status: {phase: Pending, conditions: [{type: PodScheduled, reason: SchedulingGated}]}"
        ),
        "SchedulingGated"
    );
    let deleted = "metadata: {deletionTimestamp: 2026-01-10T11:59:00Z}";
    assert_eq!(
        status(&format!("{deleted}\nstatus: {{phase: Running}}")),
        "Terminating"
    );
    assert_eq!(
        status(&format!("{deleted}\nstatus: {{phase: Succeeded}}")),
        "Succeeded"
    );
    assert_eq!(
        status(&format!(
            "{deleted}\nstatus: {{phase: Running, reason: NodeLost}}"
        )),
        "Unknown"
    );
}

#[test]
fn the_status_of_a_pod_shows_init_containers_first() {
    let pod = |first: &str, second: &str| {
        let pod = format!(
            "
            spec:
              containers: [{{name: web}}]
              initContainers: [{{name: a}}, {{name: b, restartPolicy: Always}}]
            status:
              phase: Pending
              initContainerStatuses:
              - {{name: a, restartCount: 2, state: {first}}}
              - {{name: b, restartCount: 1, {second}}}
              containerStatuses: [{{name: web, state: {{waiting: {{reason: PodInitializing}}}}}}]"
        );
        cells("", "Pod", &pod).as_array().unwrap()[1..4].to_vec()
    };
    let (done, waiting) = ("{terminated: {exitCode: 0}}", "state: {waiting: {}}");
    assert_eq!(pod("{running: {}}", waiting), ["0/2", "Init:0/2", "2"]);
    assert_eq!(pod(done, waiting), ["0/2", "Init:1/2", "3"]);
    assert_eq!(
        pod("{terminated: {exitCode: 1}}", waiting),
        ["0/2", "Init:ExitCode:1", "2"]
    );
    assert_eq!(
        pod("{waiting: {reason: ErrImagePull}}", waiting),
        ["0/2", "Init:ErrImagePull", "2"]
    );
    // A sidecar counts as ready, and its restarts still count.
    let running = "started: true, ready: true, state: {running: {}}";
    assert_eq!(pod(done, running), ["1/2", "PodInitializing", "1"]);
}

#[test]
fn a_pod_with_one_completed_container_is_not_completed() {
    let status = |other: &str, ready: &str| {
        let pod = format!(
            "status:
              phase: Running
              conditions: [{{type: Ready, status: '{ready}'}}]
              containerStatuses:
              - {{name: a, state: {{terminated: {{reason: Completed, exitCode: 0}}}}}}
              - {other}"
        );
        cells("", "Pod", &pod)[2].clone()
    };
    let running = "{name: b, ready: true, state: {running: {}}}";
    assert_eq!(status(running, "True"), "Running");
    assert_eq!(status(running, "False"), "NotReady");
    let failed = "{name: b, state: {terminated: {reason: OOMKilled, exitCode: 137}}}";
    assert_eq!(status(failed, "False"), "OOMKilled");
}

#[test]
fn rows_of_finished_pods_have_a_completed_condition() {
    let row = |phase: &str| {
        let pod = json!({"status": {"phase": phase}});
        object_table(
            &kind("", "Pod"),
            &pod,
            IncludeObject::None,
            false,
            json!({}),
            NOW,
        )["rows"][0]
            .clone()
    };
    assert_eq!(
        row("Succeeded")["conditions"],
        json!([{
            "type": "Completed", "status": "True", "reason": "Succeeded",
            "message": "The pod has completed successfully.",
        }])
    );
    assert_eq!(row("Failed")["conditions"][0]["reason"], "Failed");
    assert_eq!(row("Running").get("conditions"), None);
}
