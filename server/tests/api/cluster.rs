//! The resource API on three members: every acknowledged write is on all of them, whichever member is killed.

use std::collections::{BTreeMap, HashSet};
use std::process::{Child, Command};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use holdfast_testkit::{Cluster, built, check, eventually};
use serde_json::{Value, json};

use crate::custom;
use crate::wire::{Answer, Connection, Event, Request, Watch, get, post, put};

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// Three members with the API on plain HTTP.
pub(crate) fn start() -> Cluster {
    Cluster::new(3).election_timeout(1000).with_api().started()
}

/// Requests to the API of one member.
pub(crate) trait Requests {
    #[track_caller]
    fn send(&self, index: usize, request: &Request) -> Answer;

    /// Retries a request until there is a leader.
    #[track_caller]
    fn send_to_leader(&self, index: usize, request: &Request) -> Answer {
        eventually("a leader", || {
            let response = self.send(index, request);
            (!matches!(response.status, 503 | 504)).then_some(response)
        })
    }

    /// Retries a request until the response has this status: the leader may be changing.
    #[track_caller]
    fn send_until(&self, index: usize, request: &Request, status: u16) -> Answer {
        eventually(&format!("status {status}"), || {
            let response = self.send(index, request);
            check(response.status == status, response.text()).map(|()| response)
        })
    }
}

impl Requests for Cluster {
    fn send(&self, index: usize, request: &Request) -> Answer {
        send(&self.apis[index], request)
    }
}

#[track_caller]
fn send(endpoint: &str, request: &Request) -> Answer {
    Connection::open(endpoint).unwrap().call(request).unwrap()
}

fn config_map(name: &str, number: usize) -> Value {
    let mut object = json!({
        "metadata": { "labels": { "number": number.to_string() } }, "data": { "number": number.to_string() },
    });
    // The server makes every other name, and tries another one if the name is taken.
    let field = if number.is_multiple_of(2) {
        "name"
    } else {
        "generateName"
    };
    object["metadata"][field] = json!(name);
    object
}

fn items(list: &Value) -> &[Value] {
    list["items"].as_array().unwrap()
}

/// Makes a namespace for one test; the path of its config maps.
fn namespace(cluster: &Cluster, name: &str) -> String {
    let object = json!({ "metadata": { "name": name } });
    let request = post("/api/v1/namespaces", &object);
    cluster.send(0, &request).ok(201);
    format!("/api/v1/namespaces/{name}/configmaps")
}

#[test]
fn a_custom_kind_is_served_by_all_members_at_once() {
    const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    let cluster = start();
    let number = |least: usize| json!({ "type": "object", "properties": { "size": { "type": "integer", "minimum": least } } });
    for round in 0..20 {
        let group = format!("round{round}.example.com");
        let [here, there, last] = [0, 1, 2].map(|place| (round + place) % 3);
        let mut definition = custom::definition(&group, &[("v1", number(1))]);
        cluster.send_until(here, &post(DEFINITIONS, &definition), 201);
        let path = format!("/apis/{group}/v1/namespaces/default/tasks");
        let task =
            |size: usize| json!({ "metadata": { "generateName": "t" }, "spec": { "size": size } });
        cluster
            .send_to_leader(there, &post(path.as_str(), &task(1)))
            .ok(201);
        // Another member must not accept by the old definition what the new one forbids.
        definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"] =
            number(5);
        let own = format!("{DEFINITIONS}/tasks.{group}");
        let held = cluster.send_to_leader(there, &get(own.as_str())).ok(200);
        definition["metadata"]["resourceVersion"] = held["metadata"]["resourceVersion"].clone();
        cluster
            .send_to_leader(here, &put(own.as_str(), &definition))
            .ok(200);
        cluster
            .send_to_leader(last, &post(path.as_str(), &task(4)))
            .ok(422);
        cluster
            .send_to_leader(there, &post(path.as_str(), &task(5)))
            .ok(201);
    }
}

#[test]
fn no_create_is_lost_or_doubled_when_the_leader_is_killed() {
    const CREATES: usize = 500;
    const WRITERS: usize = 5;
    let mut cluster = start();
    let path = namespace(&cluster, "killed");
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let next = AtomicUsize::new(0);
    let made = AtomicUsize::new(0);
    let endpoint = cluster.apis[follower].clone();
    let mut outcomes: BTreeMap<usize, Answer> = BTreeMap::new();
    thread::scope(|scope| {
        let write = || {
            let mut outcomes = Vec::new();
            let mut connection = Connection::open(&endpoint).unwrap();
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= CREATES {
                    return outcomes;
                }
                let object = config_map(&format!("n{number}"), number);
                let answer = connection.call(&post(path.as_str(), &object)).unwrap();
                if answer.status == 201 {
                    made.fetch_add(1, Ordering::Relaxed);
                } else {
                    // As clients do when they are told to retry.
                    thread::sleep(Duration::from_millis(100));
                }
                outcomes.push((number, answer));
            }
        };
        let writers: Vec<_> = (0..WRITERS).map(|_| scope.spawn(write)).collect();
        eventually("200 made", || made.load(Ordering::Relaxed) >= 200);
        cluster.kill(leader);
        for writer in writers {
            outcomes.extend(writer.join().unwrap());
        }
    });
    assert_eq!(outcomes.len(), CREATES);
    let count = |code: u16| {
        outcomes
            .values()
            .filter(|answer| answer.status == code)
            .count()
    };
    for (number, answer) in &outcomes {
        // A conflict would be a lie: nobody else uses these names.
        assert!(
            matches!(answer.status, 201 | 503 | 504),
            "{number}: {}",
            answer.text()
        );
        if answer.status != 201 {
            assert!(answer.header("retry-after").is_some(), "{}", answer.text());
        }
    }
    assert!(
        count(201) >= 300,
        "{} {} {}",
        count(201),
        count(503),
        count(504)
    );
    cluster.restart(leader);

    let lists = [0, 1, 2].map(|place| cluster.send_until(place, &get(path.as_str()), 200).json());
    for list in &lists {
        let mut found: BTreeMap<usize, &Value> = BTreeMap::new();
        for item in items(list) {
            let Some(number) = item["metadata"]["labels"]["number"].as_str() else {
                continue;
            };
            let number = number.parse().unwrap();
            assert!(
                found.insert(number, item).is_none(),
                "{number} is there twice"
            );
        }
        for (number, answer) in &outcomes {
            match (answer.status, found.get(number)) {
                (201, Some(item)) => {
                    let made = answer.json();
                    assert_eq!(item["metadata"], made["metadata"]);
                    assert_eq!(item["data"], made["data"]);
                }
                (201, None) => panic!("{number} is lost"),
                (503, Some(_)) => panic!("{number} is there, and was said not to be written"),
                _ => {}
            }
        }
        assert_eq!(items(list), items(&lists[0]));
    }
}

#[test]
fn without_a_leader_clients_are_asked_to_retry() {
    let mut cluster = start();
    let made = cluster.send(0, &post(CONFIG_MAPS, &config_map("before", 0)));
    made.ok(201);
    let alone = cluster.leader();
    for place in (0..3).filter(|place| *place != alone) {
        // What it knows must have reached the one that is left, whose reads then are from memory.
        cluster.send_until(place, &get(format!("{CONFIG_MAPS}/before")), 200);
    }
    for place in (0..3).filter(|place| *place != alone) {
        cluster.kill(place);
    }
    let mut tried = 0;
    let refused = eventually("the member to refuse writes", || {
        tried += 1;
        let name = format!("refused-{}", 2 * tried);
        let response = cluster.send(alone, &post(CONFIG_MAPS, &config_map(&name, 2 * tried)));
        // Until the member knows that it is alone, it cannot tell what becomes of a write.
        assert!(matches!(response.status, 503 | 504), "{}", response.text());
        (response.status == 503).then_some(response)
    });
    let details = refused.refuses_with(503, "ServiceUnavailable", "");
    assert!(details["retryAfterSeconds"].as_i64().unwrap() >= 1);
    assert!(
        refused
            .header("retry-after")
            .unwrap()
            .parse::<u32>()
            .unwrap()
            >= 1
    );
    for request in [
        get(CONFIG_MAPS),
        get(format!("{CONFIG_MAPS}/before")),
        put(format!("{CONFIG_MAPS}/before"), &config_map("before", 0)),
        Request::new("DELETE", format!("{CONFIG_MAPS}/before")),
    ] {
        let answer = cluster.send(alone, &request);
        answer.refuses_with(503, "ServiceUnavailable", "");
        assert!(answer.header("retry-after").is_some());
    }
    // Reads that allow old data are answered from memory.
    for path in [CONFIG_MAPS.to_owned(), format!("{CONFIG_MAPS}/before")] {
        let old = cluster.send(alone, &get(format!("{path}?resourceVersion=0")));
        old.ok(200);
    }
    assert_eq!(cluster.send(alone, &get("/readyz")).status, 500);
    assert_eq!(cluster.send(alone, &get("/livez")).status, 200);

    for place in (0..3).filter(|place| *place != alone) {
        cluster.nodes[place] = Some(cluster.launch(place));
    }
    cluster.await_ready(alone);
    let path = format!("{CONFIG_MAPS}/refused-{}", 2 * tried);
    let gone = cluster.send_until(alone, &get(path.as_str()), 404);
    gone.refuses_with(404, "NotFound", "not found");
}

#[test]
fn all_members_see_an_acknowledged_write() {
    let cluster = start();
    let path = namespace(&cluster, "seen");
    for number in (0..120).step_by(2) {
        let writer = number / 2 % 3;
        let name = format!("n{number}");
        let made = cluster.send(writer, &post(path.as_str(), &config_map(&name, number)));
        let made = made.ok(201);
        for place in 0..3 {
            let got = cluster.send(place, &get(format!("{path}/{name}"))).ok(200);
            assert_eq!(got, made);
        }
        let reader = (writer + 1) % 3;
        let query = format!("{path}?labelSelector=number%3D{number}");
        let list = cluster.send(reader, &get(query)).ok(200);
        assert_eq!(items(&list).len(), 1);
        // The list is not older than the last write, whichever member took the write.
        let version = made["metadata"]["resourceVersion"].as_str().unwrap();
        let query = format!("{path}?resourceVersion={version}&resourceVersionMatch=NotOlderThan");
        let list = cluster.send((writer + 2) % 3, &get(query)).ok(200);
        assert!(
            items(&list)
                .iter()
                .any(|item| item["metadata"]["name"] == name.as_str())
        );

        let mut changed = made.clone();
        changed["data"]["more"] = json!("yes");
        let changed = cluster.send(reader, &put(format!("{path}/{name}"), &changed));
        let changed = changed.ok(200);
        let got = cluster.send(writer, &get(format!("{path}/{name}"))).ok(200);
        assert_eq!(got, changed);
        if number % 3 == 0 {
            let delete = Request::new("DELETE", format!("{path}/{name}"));
            cluster.send((writer + 2) % 3, &delete).ok(200);
            for place in 0..3 {
                assert_eq!(
                    cluster.send(place, &get(format!("{path}/{name}"))).status,
                    404
                );
            }
        }
    }
}

#[test]
fn only_one_of_several_writes_to_the_same_version_succeeds() {
    let cluster = start();
    let path = namespace(&cluster, "conflicts");
    let mut object = cluster
        .send(0, &post(path.as_str(), &config_map("a", 0)))
        .ok(201);
    for round in 0..40 {
        let answers: Vec<Answer> = thread::scope(|scope| {
            let write = |place: usize| {
                let mut wanted = object.clone();
                wanted["data"]["by"] = json!(format!("{place} in round {round}"));
                let (endpoint, path) = (&cluster.apis[place], &path);
                scope.spawn(move || send(endpoint, &put(format!("{path}/a"), &wanted)))
            };
            let writers = [0, 1, 2].map(write);
            writers.map(|writer| writer.join().unwrap()).into()
        });
        let winners: Vec<&Answer> = answers
            .iter()
            .filter(|answer| answer.status == 200)
            .collect();
        assert_eq!(winners.len(), 1, "{answers:?}");
        for answer in answers.iter().filter(|answer| answer.status != 200) {
            let why = "Operation cannot be fulfilled on configmaps \"a\": the object has been modified; please apply \
                       your changes to the latest version and try again";
            answer.refuses(409, "Conflict", why);
        }
        object = winners[0].json();
        for place in 0..3 {
            assert_eq!(
                cluster.send(place, &get(format!("{path}/a"))).ok(200),
                object
            );
        }
        // Only one create of a name succeeds, whichever members are asked.
        let name = format!("n{}", 2 * round);
        let taken: Vec<u16> = thread::scope(|scope| {
            let create = |place: usize| {
                let (endpoint, path, name) = (&cluster.apis[place], &path, &name);
                scope.spawn(move || {
                    let object = config_map(name, 2 * round);
                    send(endpoint, &post(path.as_str(), &object)).status
                })
            };
            [0, 1, 2]
                .map(create)
                .map(|writer| writer.join().unwrap())
                .into()
        });
        assert_eq!(
            taken.iter().filter(|code| **code == 201).count(),
            1,
            "{taken:?}"
        );
        assert_eq!(
            taken.iter().filter(|code| **code == 409).count(),
            2,
            "{taken:?}"
        );
    }
}

/// All events after a version, up to that of the object `last`. If its member is killed, the watcher moves to the next.
fn follow(apis: &[String], mut place: usize, path: &str, from: &str, last: &str) -> Vec<Event> {
    let mut version = from.to_owned();
    let mut seen = Vec::new();
    eventually("the last event", || {
        let query = format!("{path}?watch=true&allowWatchBookmarks=true&resourceVersion={version}");
        if let Ok(mut watch) = Watch::open(&apis[place], &get(query))
            && watch.status == 200
        {
            while let Ok(Some(event)) = watch.next() {
                assert_ne!(event.what, "ERROR", "{event:?}");
                version = event.version().to_owned();
                if event.what == "BOOKMARK" {
                    continue;
                }
                let is_last = event.name() == last;
                seen.push(event);
                if is_last {
                    return Ok(());
                }
            }
        }
        // The member is gone, or not ready yet: the next one has the same events.
        place = (place + 1) % apis.len();
        Err(format!("{} events only", seen.len()))
    });
    seen
}

#[test]
fn every_watch_sees_every_object_once_even_if_members_are_killed() {
    const CREATES: usize = 400;
    let mut cluster = start();
    let path = namespace(&cluster, "watched");
    let from = cluster.send(0, &get(path.as_str())).ok(200);
    let from = from["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .to_owned();
    let leader = cluster.leader();
    let writer = (leader + 1) % 3;
    let apis = cluster.apis.clone();
    let mut made = Vec::new();
    let seen: Vec<Vec<Event>> = thread::scope(|scope| {
        let watchers = [0, 1, 2].map(|place| {
            let (apis, path, from) = (&apis, &path, &from);
            scope.spawn(move || follow(apis, place, path, from, "last"))
        });
        for number in 0..CREATES {
            match number {
                // First kill a follower, then the leader.
                100 => cluster.kill((leader + 2) % 3),
                200 => {
                    cluster.restart((leader + 2) % 3);
                    cluster.kill(leader);
                }
                300 => cluster.restart(leader),
                _ => {}
            }
            let object = config_map(&format!("n{number}"), 2 * number);
            let answer = cluster.send(writer, &post(path.as_str(), &object));
            if answer.status == 201 {
                made.push(answer.json());
            } else {
                thread::sleep(Duration::from_millis(50));
            }
        }
        let last = post(path.as_str(), &config_map("last", 2 * CREATES));
        // 409: an earlier attempt made the object, but its answer was lost.
        eventually("last made", || {
            matches!(cluster.send(writer, &last).status, 201 | 409)
        });
        watchers.map(|watcher| watcher.join().unwrap()).into()
    });
    assert!(made.len() > CREATES / 2, "{}", made.len());
    for events in &seen {
        let mut revision = 0;
        let mut names = HashSet::new();
        for event in events {
            assert_eq!(event.what, "ADDED");
            assert!(names.insert(event.name()), "{} came twice", event.name());
            assert!(
                event.revision() > revision,
                "{} came too late",
                event.name()
            );
            revision = event.revision();
        }
        for object in &made {
            let name = object["metadata"]["name"].as_str().unwrap();
            let event = events.iter().find(|event| event.name() == name);
            assert_eq!(
                event.map(|event| &event.object),
                Some(object),
                "{name} was not told"
            );
        }
        let names = |events: &[Event]| -> Vec<String> {
            events.iter().map(|event| event.name().to_owned()).collect()
        };
        assert_eq!(names(events), names(&seen[0]));
    }
}

/// Says where the servers are not: the operator is told that by its command line.
const KUBECONFIG: &str = r#"{
    "apiVersion": "v1", "kind": "Config", "current-context": "test",
    "clusters": [{ "name": "test", "cluster": { "server": "http://127.0.0.1:1" } }],
    "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test" } }],
    "users": [{ "name": "test", "user": {} }]
}"#;

/// A program that is killed when the test is over.
struct Program(Child);

impl Drop for Program {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn the_example_operator_goes_on_when_its_member_is_killed() {
    let mut cluster = start();
    let path = namespace(&cluster, "operated");
    let kubeconfig = cluster.folder.path().join("kubeconfig");
    std::fs::write(&kubeconfig, KUBECONFIG).unwrap();
    let servers: Vec<_> = cluster
        .apis
        .iter()
        .map(|api| format!("http://{api}"))
        .collect();
    let operator = Command::new(built("operator-example"))
        .arg(servers.join(","))
        .env("KUBECONFIG", &kubeconfig)
        .spawn()
        .unwrap();
    let _operator = Program(operator);
    let labels = |cluster: &Cluster, name: &str| {
        let object = json!({ "metadata": { "name": name }, "data": { "a": "1", "b": "2" } });
        eventually("made", || {
            let made = cluster.send(2, &post(path.as_str(), &object)).status;
            // An attempt without an answer may have made it.
            [201, 409].contains(&made)
        });
        eventually("labelled", || {
            let map = cluster.send(2, &get(format!("{path}/{name}")));
            map.status == 200 && map.json()["metadata"]["labels"]["entries"] == "2"
        });
    };
    labels(&cluster, "before");
    // It asks the first one as long as that answers.
    cluster.kill(0);
    labels(&cluster, "after");
}
