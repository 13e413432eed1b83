//! A right begins and ends at one revision, on all members.

use holdfast_testkit::{Signal, eventually};
use serde_json::json;

use super::{ACCOUNTS, RBAC, binding, send};
use crate::shared::{Api, CONFIG_MAPS, NAMESPACES, config_map};
use crate::wire::{Connection, MERGE, Watch, delete, get, patch, post};

#[test]
fn a_member_that_lags_behind_neither_uses_a_right_that_is_gone_nor_refuses_a_new_one() {
    let cluster = crate::cluster::start();
    let leader = cluster.leader();
    let (there, here) = (&cluster.apis[leader], (leader + 1) % 3);
    let bindings = format!("{RBAC}/namespaces/default/rolebindings");
    send(
        there,
        &post(ACCOUNTS, &json!({ "metadata": { "name": "robot" } })),
    )
    .ok(201);
    let token = send(there, &post(format!("{ACCOUNTS}/robot/token"), &json!({}))).ok(201);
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
        (6, delete(format!("{ACCOUNTS}/robot")), [401; 3]),
    ]);
    let mut connections = [(); 3].map(|()| Connection::open(&cluster.apis[here]).unwrap());
    for (number, (round, change, codes)) in rounds.into_iter().enumerate() {
        // The requests wait in its sockets, and race with the change when it goes on.
        let member = cluster.nodes[here].as_ref().unwrap();
        member.signal(Signal::STOP);
        assert!(send(there, &change).status < 300);
        let write = post(CONFIG_MAPS, &config_map(&format!("m{number}")));
        let dry = post(format!("{CONFIG_MAPS}?dryRun=All"), &config_map("dry"));
        for (connection, request) in connections.iter_mut().zip([get(CONFIG_MAPS), write, dry]) {
            connection.write(&request.by(token)).unwrap();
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
        send(there, &get(CONFIG_MAPS)).ok(200)["items"]
            .as_array()
            .unwrap()
            .len(),
        7
    );
}

#[test]
fn a_watch_goes_on_while_any_role_allows_it_and_tells_nothing_after_that() {
    let api = Api::start();
    let token = api.account("robot");
    let bindings = format!("{RBAC}/namespaces/default/rolebindings");
    api.create(&bindings, &binding("robot", "view"));
    let mut watch = Watch::open(
        &api.endpoint,
        &get(format!("{CONFIG_MAPS}?watch=1")).by(&token),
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
fn the_rights_of_a_deleted_namespace_do_not_come_back_with_its_name() {
    let api = Api::start();
    let (token, maps) = (api.account("robot"), api.namespace("team"));
    api.create(
        &format!("{RBAC}/namespaces/team/rolebindings"),
        &binding("robot", "admin"),
    );
    let mut connection = api.connect();
    let mut ask = || connection.call(&get(&maps).by(&token)).unwrap().status;
    assert_eq!(ask(), 200);
    api.send(&delete(format!("{NAMESPACES}/team"))).ok(200);
    eventually("the end of the right", || match ask() {
        200 => false,
        code => code == 403 || panic!("{code}"),
    });
    api.wait_until_gone(&format!("{NAMESPACES}/team"));
    api.namespace("team");
    assert_eq!(ask(), 403);
}

#[test]
fn a_role_that_is_made_of_others_follows_them() {
    let api = Api::start();
    let token = api.account("robot");
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("robot", "admin"),
    );
    let is = |code| {
        eventually("the role admin", || {
            api.send(&get("/api/v1/nodes").by(&token)).status == code
        })
    };
    is(403);
    let part = json!({
        "metadata": { "name": "nodes", "labels": { "rbac.authorization.k8s.io/aggregate-to-view": "true" } },
        "rules": [{ "verbs": ["list"], "apiGroups": [""], "resources": ["nodes"] }],
    });
    api.create(&format!("{RBAC}/clusterroles"), &part);
    is(200);
    api.send(&delete(format!("{RBAC}/clusterroles/nodes")))
        .ok(200);
    is(403);
}

#[test]
fn a_new_leader_brings_back_built_in_roles() {
    let api = Api::start();
    let (discovery, basic) = (
        format!("{RBAC}/clusterrolebindings/system:discovery"),
        format!("{RBAC}/clusterroles/system:basic-user"),
    );
    api.send(&delete(&discovery)).ok(200);
    api.send(&patch(MERGE, &basic, r#"{"rules":null}"#)).ok(200);
    let api = api.restart();
    api.wait_for(&discovery);
    api.wait(&basic, |answer| {
        answer.text().contains("selfsubjectreviews")
    });
}
