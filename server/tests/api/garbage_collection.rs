//! Objects that the garbage collector must not delete, and owner references that could stall it.

use serde_json::{Value, json};

use crate::api::custom_resources::{CRDS, crd};
use crate::api::harness::{Api, NAMESPACES, PODS, config_map, config_map_with, etcdctl, pod};
use crate::api::http_client::{JSON_PATCH, MERGE, delete, patch};

fn reference(owner: &Value) -> Value {
    json!({
        "apiVersion": owner["apiVersion"], "kind": owner["kind"], "blockOwnerDeletion": true,
        "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"],
    })
}

/// Waits until the garbage collector has processed all earlier writes, by having it collect a chain of two dependents.
fn wait_for_collector(api: &Api, maps: &str) {
    let mut owner = api.create(maps, &config_map("sentinel-0"));
    for name in ["sentinel-1", "sentinel-2"] {
        let references = json!([reference(&owner)]);
        owner = api.create(maps, &config_map_with(name, "ownerReferences", references));
    }
    api.send(&delete(format!("{maps}/sentinel-0"))).ok(200);
    api.wait_until_gone(&format!("{maps}/sentinel-2"));
}

#[test]
fn a_cluster_scoped_object_with_a_namespaced_owner_is_never_collected() {
    let api = Api::shared();
    let maps = api.namespace("namespaced-owner");
    let owner = api.create(&maps, &config_map("owner"));
    let metadata = json!({ "name": "owned-by-a-map", "ownerReferences": [reference(&owner)] });
    api.create(NAMESPACES, &json!({ "metadata": metadata }));
    let path = format!("{NAMESPACES}/owned-by-a-map");
    wait_for_collector(&api, &maps);
    assert_eq!(api.read(&path)["status"]["phase"], "Active");
    api.send(&delete(format!("{maps}/owner"))).ok(200);
    wait_for_collector(&api, &maps);
    assert_eq!(api.read(&path)["status"]["phase"], "Active");
}

#[test]
fn a_collected_object_with_the_orphan_finalizer_orphans_its_dependents() {
    let api = Api::shared();
    let maps = api.namespace("orphan-finalizer");
    let top = api.create(&maps, &config_map("top"));
    let mut middle = config_map_with("middle", "ownerReferences", json!([reference(&top)]));
    middle["metadata"]["finalizers"] = json!(["orphan"]);
    let references = json!([reference(&api.create(&maps, &middle))]);
    api.create(
        &maps,
        &config_map_with("leaf", "ownerReferences", references),
    );
    api.send(&delete(format!("{maps}/top"))).ok(200);
    api.wait_until_gone(&format!("{maps}/middle"));
    wait_for_collector(&api, &maps);
    assert!(api.read(&format!("{maps}/leaf"))["metadata"]["ownerReferences"].is_null());
}

#[test]
fn an_object_that_gets_a_new_owner_in_time_is_not_collected() {
    let api = Api::shared();
    let maps = api.namespace("adoption");
    let adoption = json!({ "metadata": { "ownerReferences": [reference(&api.create(&maps, &config_map("new")))] } });
    let mut adopted = Vec::new();
    for round in 0..20 {
        let references = json!([reference(&api.create(&maps, &config_map("old")))]);
        let paths: Vec<String> = (0..10)
            .map(|number| format!("{maps}/m{round}-{number}"))
            .collect();
        for number in 0..paths.len() {
            let name = format!("m{round}-{number}");
            api.create(
                &maps,
                &config_map_with(&name, "ownerReferences", references.clone()),
            );
        }
        // All requests are sent before any response is read, so that they race with the collector.
        let mut requests = vec![delete(format!("{maps}/old"))];
        requests.extend(
            paths
                .iter()
                .map(|path| patch(MERGE, path, adoption.to_string())),
        );
        let mut connections: Vec<_> = requests.iter().map(|_| api.connect()).collect();
        connections[0].call(&requests[0]).unwrap().ok(200);
        for (connection, request) in connections.iter_mut().zip(&requests).skip(1) {
            connection.write(request).unwrap();
        }
        for (connection, path) in connections.iter_mut().skip(1).zip(paths) {
            if connection.read().unwrap().status == 200 {
                adopted.push(path);
            }
        }
    }
    wait_for_collector(&api, &maps);
    for path in adopted {
        api.read(&path);
    }
}

#[test]
fn deleting_a_replication_controller_orphans_its_pods_by_default() {
    let api = Api::shared();
    let maps = api.namespace("replication");
    let controllers = "/api/v1/namespaces/default/replicationcontrollers";
    let template = json!({ "metadata": { "labels": { "a": "b" } }, "spec": pod("")["spec"] });
    let controller = json!({ "metadata": { "name": "orphans" }, "spec": { "template": template } });
    let mut replica = pod("replica");
    replica["metadata"]["ownerReferences"] =
        json!([reference(&api.create(controllers, &controller))]);
    api.create(PODS, &replica);
    api.send(&delete(format!("{controllers}/orphans"))).ok(200);
    api.wait_until_gone(&format!("{controllers}/orphans"));
    wait_for_collector(&api, &maps);
    assert!(api.read(&format!("{PODS}/replica"))["metadata"]["ownerReferences"].is_null());
}

#[test]
fn objects_that_own_each_other_can_be_deleted_in_the_foreground() {
    let api = Api::shared();
    let maps = api.namespace("cycle");
    let references = json!([reference(&api.create(&maps, &config_map("a")))]);
    let other = api.create(&maps, &config_map_with("b", "ownerReferences", references));
    let owned = json!({ "metadata": { "ownerReferences": [reference(&other)] } });
    api.send(&patch(MERGE, format!("{maps}/a"), owned.to_string()))
        .ok(200);
    api.send(&delete(format!("{maps}/a?propagationPolicy=Foreground")))
        .ok(200);
    api.wait_until_gone(&format!("{maps}/a"));
    api.wait_until_gone(&format!("{maps}/b"));
}

#[test]
fn owner_with_many_dependents_does_not_block_other_namespaces() {
    let api = Api::start();
    let (crowded, other) = (api.namespace("crowded"), api.namespace("other"));
    let references = json!([reference(&api.create(&crowded, &config_map("owner")))]);
    std::thread::scope(|scope| {
        for worker in 0..8 {
            let (api, crowded, references) = (&api, &crowded, &references);
            scope.spawn(move || {
                for number in 0..250 {
                    let name = format!("m{worker}-{number}");
                    api.create(
                        crowded,
                        &config_map_with(&name, "ownerReferences", references.clone()),
                    );
                }
            });
        }
    });
    let references = json!([reference(&api.create(&other, &config_map("parent")))]);
    api.create(
        &other,
        &config_map_with("child", "ownerReferences", references),
    );
    let mut watch = api.watch(
        "/api/v1/configmaps?watch=1&sendInitialEvents=false&resourceVersionMatch=NotOlderThan",
    );
    api.send(&delete(format!("{crowded}/owner?propagationPolicy=Orphan")))
        .ok(200);
    let mut events = std::iter::from_fn(|| watch.next().unwrap());
    // The collector has started. The order of the following events shows which namespace had to wait.
    events.find(|event| event.name().starts_with('m')).unwrap();
    api.send(&delete(format!("{other}/parent"))).ok(200);
    let first = events.find(|event| event.event_type == "DELETED" && event.name() != "parent");
    assert_eq!(first.unwrap().name(), "child");
    api.wait_until_gone(&format!("{crowded}/owner"));
    assert!(api.read(&format!("{crowded}/m7-99"))["metadata"]["ownerReferences"].is_null());
}

#[test]
fn custom_resources_are_deleted_even_if_no_version_is_served() {
    let (api, group) = (Api::shared(), "unserved.example.com");
    api.create(CRDS, &crd(group, &[("v1", json!({ "type": "object" }))]));
    api.namespace("unserved");
    for namespace in ["unserved", "default"] {
        api.create(
            &format!("/apis/{group}/v1/namespaces/{namespace}/tasks"),
            &json!({ "metadata": { "name": "a" } }),
        );
    }
    let crd = format!("{CRDS}/tasks.{group}");
    let change = r#"[{"op":"replace","path":"/spec/versions/0/served","value":false}]"#;
    api.send(&patch(JSON_PATCH, &crd, change)).ok(200);
    for (path, remaining) in [(format!("{NAMESPACES}/unserved"), 1), (crd, 0)] {
        api.send(&delete(&path)).ok(200);
        api.wait_until_gone(&path);
        assert_eq!(
            api.stored(&format!("/registry/{group}/")).len(),
            remaining,
            "{path}"
        );
    }
}

#[test]
fn an_unreadable_object_blocks_its_namespace_its_crd_and_its_possible_owners() {
    let api = Api::start_with(&["--guard-registry=false".to_owned()]);
    api.create(
        CRDS,
        &crd("example.com", &[("v1", json!({ "type": "object" }))]),
    );
    let [maps, _, other_maps] = ["owners", "doomed", "other"].map(|name| api.namespace(name));
    for maps in [&maps, &other_maps] {
        api.create(
            maps,
            &config_map_with("owner", "finalizers", json!(["orphan"])),
        );
    }
    let blocked = [
        (format!("{NAMESPACES}/doomed"), "/registry/secrets/doomed/a"),
        (format!("{maps}/owner"), "/registry/secrets/owners/a"),
        (
            format!("{CRDS}/tasks.example.com"),
            "/registry/example.com/tasks/default/a",
        ),
    ];
    for (path, key) in &blocked {
        etcdctl(&api.etcd, &["put", key, "garbage"]);
        api.send(&delete(path)).ok(200);
    }
    api.send(&delete(format!("{other_maps}/owner"))).ok(200);
    api.wait_until_gone(&format!("{other_maps}/owner"));
    wait_for_collector(&api, &other_maps);
    api.wait(&blocked[0].0, |namespace| {
        namespace.ok(200).to_string().contains(blocked[0].1)
    });
    for (path, key) in &blocked {
        api.read(path);
        etcdctl(&api.etcd, &["del", key]);
        api.wait_until_gone(path);
    }
}

#[test]
fn an_object_with_many_owners_and_finalizers_is_collected_like_any_other() {
    let api = Api::shared();
    let maps = api.namespace("many-owners");
    let owner = api.create(&maps, &config_map("owner"));
    let references =
        (0..100).map(|number| reference(&api.create(&maps, &config_map(&format!("o{number}")))));
    let mut dependent = config_map_with(
        "dependent",
        "ownerReferences",
        references.chain([reference(&owner)]).collect(),
    );
    dependent["metadata"]["finalizers"] = (0..100)
        .map(|number| format!("example.com/f{number}"))
        .collect();
    api.create(&maps, &dependent);
    let path = format!("{maps}/dependent");
    let owners = |object: Value| {
        object["metadata"]["ownerReferences"]
            .as_array()
            .unwrap()
            .len()
    };

    api.send(&delete(format!("{maps}/owner?propagationPolicy=Orphan")))
        .ok(200);
    api.wait_until_gone(&format!("{maps}/owner"));
    assert_eq!(owners(api.read(&path)), 100);
    api.send(&delete(format!("{maps}/o0"))).ok(200);
    api.wait(&path, |response| owners(response.json()) == 99);

    // The garbage collector's own finalizer comes last.
    api.send(&delete(format!("{path}?propagationPolicy=Foreground")))
        .ok(200);
    api.wait(&path, |response| {
        response.json()["metadata"]["finalizers"][100].is_null()
    });
}
