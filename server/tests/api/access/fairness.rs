//! A user who floods the server gets 429, and holds up nobody else.

use holdfast_testkit::eventually;

use super::{RBAC, binding};
use crate::shared::{Api, CONFIG_MAPS, config_map};
use crate::wire::{get, post};

#[test]
fn a_flood_fills_only_the_queue_of_its_own_user() {
    let api = Api::start();
    let flooder = api.account("flooder");
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("flooder", "edit"),
    );
    let mut of_ann = binding("ann", "edit");
    of_ann["subjects"] = serde_json::json!([{ "kind": "User", "name": "ann" }]);
    api.create(&format!("{RBAC}/clusterrolebindings"), &of_ann);
    assert!(api.name_of(&flooder).is_some());
    // Each of these holds its seat for seconds: it waits for a revision that does not come.
    let slow = get(format!("{CONFIG_MAPS}?resourceVersion=1000000")).by(&flooder);
    let flood: Vec<_> = (0..500)
        .map(|_| api.connect())
        .map(|mut one| one.write(&slow).map(|()| one).unwrap())
        .collect();
    eventually("a full queue", || {
        let answer = api.send(&get(format!("{CONFIG_MAPS}/absent")).by(&flooder));
        answer.status == 429 && answer.header("retry-after") == Some("1")
    });
    // Together the flood is more than all places for reads.
    api.send(&get(CONFIG_MAPS).header("impersonate-user", "ann"))
        .ok(200);
    api.send(&post(CONFIG_MAPS, &config_map("m")).header("impersonate-user", "ann"))
        .ok(201);
    api.read(CONFIG_MAPS);
    drop(flood);
    eventually("an empty queue", || {
        api.send(&get(CONFIG_MAPS).by(&flooder)).status == 200
    });
}

#[test]
fn a_user_who_reads_no_responses_gets_429() {
    let api = Api::start();
    let tenant = api.account("tenant");
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("tenant", "view"),
    );
    for number in 0..10 {
        let mut large = config_map(&format!("m{number}"));
        large["data"] = serde_json::json!({ "a": "x".repeat(1_000_000) });
        api.create(CONFIG_MAPS, &large);
    }
    for request in [
        get(format!("{CONFIG_MAPS}?watch=1")).by(&tenant),
        get(CONFIG_MAPS).accept(crate::wire::PROTOBUF).by(&tenant),
    ] {
        let mut stalled = Vec::new();
        while api
            .send(&get(format!("{CONFIG_MAPS}/absent")).by(&tenant))
            .status
            != 429
        {
            assert!(stalled.len() < 400, "nothing is refused");
            stalled.push(api.connect());
            stalled.last_mut().unwrap().write(&request).unwrap();
        }
        api.read(CONFIG_MAPS);
        drop(stalled);
        eventually("an empty queue", || {
            api.send(&get(CONFIG_MAPS).by(&tenant)).status == 200
        });
    }
}
