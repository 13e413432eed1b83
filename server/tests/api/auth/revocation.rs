//! Granting or revoking a permission takes effect at a single revision on all members.

use holdfast_testkit::{Signal, eventually};
use serde_json::json;

use super::{RBAC, SERVICE_ACCOUNTS, binding, send};
use crate::api::harness::{Api, CONFIG_MAPS, NAMESPACES, config_map};
use crate::api::http_client::{Connection, MERGE, Watch, delete, get, patch, post};

#[test]
fn lagging_member_honors_granted_and_revoked_permissions() {
    let cluster = crate::api::cluster::start();
    let leader = cluster.leader();
    let (leader_api, follower) = (&cluster.apis[leader], (leader + 1) % 3);
    let bindings = format!("{RBAC}/namespaces/default/rolebindings");
    send(
        leader_api,
        &post(
            SERVICE_ACCOUNTS,
            &json!({ "metadata": { "name": "robot" } }),
        ),
    )
    .ok(201);
    let token = send(
        leader_api,
        &post(format!("{SERVICE_ACCOUNTS}/robot/token"), &json!({})),
    )
    .ok(201);
    let token = token["status"]["token"].as_str().unwrap();
    let (grant, revoke) = (
        post(&bindings, &binding("robot", "edit")),
        delete(format!("{bindings}/robot")),
    );
    let mut rounds = Vec::new();
    for round in 0..6 {
        rounds.extend(
            [(grant.clone(), [200, 201, 201]), (revoke.clone(), [403; 3])]
                .map(|(change, codes)| (round, change, codes)),
        );
    }
    rounds.extend([
        (6, grant, [200, 201, 201]),
        (6, delete(format!("{SERVICE_ACCOUNTS}/robot")), [401; 3]),
    ]);
    let mut connections = [(); 3].map(|()| Connection::open(&cluster.apis[follower]).unwrap());
    for (number, (round, change, codes)) in rounds.into_iter().enumerate() {
        // The requests queue in the paused member's sockets, and race with the change when it resumes.
        let member = cluster.nodes[follower].as_ref().unwrap();
        member.signal(Signal::STOP);
        assert!(send(leader_api, &change).status < 300);
        let write = post(CONFIG_MAPS, &config_map(&format!("m{number}")));
        let dry = post(format!("{CONFIG_MAPS}?dryRun=All"), &config_map("dry"));
        for (connection, request) in connections.iter_mut().zip([get(CONFIG_MAPS), write, dry]) {
            connection.write(&request.bearer(token)).unwrap();
        }
        member.signal(Signal::CONT);
        assert_eq!(
            connections
                .each_mut()
                .map(|connection| connection.read().unwrap().status),
            codes,
            "round {round}"
        );
    }
    assert_eq!(
        send(leader_api, &get(CONFIG_MAPS)).ok(200)["items"]
            .as_array()
            .unwrap()
            .len(),
        7
    );
}

#[test]
fn watch_ends_when_its_permission_is_revoked() {
    let api = Api::start();
    let token = api.account("robot");
    let bindings = format!("{RBAC}/namespaces/default/rolebindings");
    api.create(&bindings, &binding("robot", "view"));
    let mut watch = Watch::open(
        &api.endpoint,
        &get(format!("{CONFIG_MAPS}?watch=1")).bearer(&token),
    )
    .unwrap();
    api.send(&patch(
        MERGE,
        format!("{bindings}/robot"),
        r#"{"metadata":{"labels":{"a":"b"}}}"#,
    ))
    .ok(200);
    api.create(CONFIG_MAPS, &config_map("seen"));
    assert_eq!(watch.next().unwrap().unwrap().name(), "seen");
    api.send(&delete(format!("{bindings}/robot"))).ok(200);
    api.create(CONFIG_MAPS, &config_map("hidden"));
    assert!(watch.rest().unwrap().is_empty());
}

#[test]
fn recreated_namespace_does_not_inherit_old_permissions() {
    let api = Api::start();
    let (token, maps) = (api.account("robot"), api.namespace("team"));
    api.create(
        &format!("{RBAC}/namespaces/team/rolebindings"),
        &binding("robot", "admin"),
    );
    let mut connection = api.connect();
    let mut list_status = || connection.call(&get(&maps).bearer(&token)).unwrap().status;
    assert_eq!(list_status(), 200);
    api.send(&delete(format!("{NAMESPACES}/team"))).ok(200);
    eventually("the permission to be revoked", || match list_status() {
        200 => false,
        code => code == 403 || panic!("{code}"),
    });
    api.wait_until_gone(&format!("{NAMESPACES}/team"));
    api.namespace("team");
    assert_eq!(list_status(), 403);
}

#[test]
fn aggregated_cluster_role_tracks_its_source_roles() {
    let api = Api::start();
    let token = api.account("robot");
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("robot", "admin"),
    );
    let wait_for_status = |code| {
        eventually("the role admin", || {
            api.send(&get("/api/v1/nodes").bearer(&token)).status == code
        })
    };
    wait_for_status(403);
    let source_role = json!({
        "metadata": { "name": "nodes", "labels": { "rbac.authorization.k8s.io/aggregate-to-view": "true" } },
        "rules": [{ "verbs": ["list"], "apiGroups": [""], "resources": ["nodes"] }],
    });
    api.create(&format!("{RBAC}/clusterroles"), &source_role);
    wait_for_status(200);
    api.send(&delete(format!("{RBAC}/clusterroles/nodes")))
        .ok(200);
    wait_for_status(403);
}

#[test]
fn new_leader_reconciles_bootstrap_roles() {
    let api = Api::start();
    let (discovery, basic) = (
        format!("{RBAC}/clusterrolebindings/system:discovery"),
        format!("{RBAC}/clusterroles/system:basic-user"),
    );
    api.send(&delete(&discovery)).ok(200);
    api.send(&patch(MERGE, &basic, r#"{"rules":null}"#)).ok(200);
    let api = api.restart();
    api.wait_for(&discovery);
    api.wait(&basic, |response| {
        response.text().contains("selfsubjectreviews")
    });
}
