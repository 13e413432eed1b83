//! Watches: multiplexing, start revisions, filters, previous values, progress, cancellation and compaction.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{
    Client, Event, EventType, WatchFilterType, WatchOptions, WatchResponse, WatchStream,
};

/// How long to wait for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

async fn next(stream: &mut WatchStream) -> Result<WatchResponse> {
    let next = tokio::time::timeout(RESPONSE_TIMEOUT, stream.message()).await;
    next.context("no response")??.context("the stream ended")
}

/// Adds a watcher to the stream.
async fn create(stream: &mut WatchStream, key: &str, options: WatchOptions) -> Result<i64> {
    stream.watch(key, Some(options)).await?;
    let created = next(stream).await?;
    ensure!(created.created() && !created.canceled(), "{created:?}");
    Ok(created.watch_id())
}

/// Returns summaries of a watcher's next `count` events.
async fn next_events(stream: &mut WatchStream, watch_id: i64, count: usize) -> Result<Vec<String>> {
    let mut events = Vec::new();
    while events.len() < count {
        let response = next(stream).await?;
        ensure!(
            response.watch_id() == watch_id,
            "{response:?} is not for {watch_id}"
        );
        for event in response.events() {
            events.push(summarize(event)?);
        }
    }
    Ok(events)
}

fn summarize(event: &Event) -> Result<String> {
    let kv = event.kv().context("an event without a key")?;
    let was = match event.prev_kv() {
        Some(previous) => format!(", was {}", previous.value_str()?),
        None => String::new(),
    };
    Ok(match event.event_type() {
        EventType::Put => format!("{}={}{was}", kv.key_str()?, kv.value_str()?),
        EventType::Delete => format!("{} gone{was}", kv.key_str()?),
    })
}

pub(crate) async fn run(mut client: Client) -> Result<()> {
    let first = client.put("w/a", "1", None).await?;
    let first = first.header().context("no header")?.revision();
    client.put("w/b", "2", None).await?;

    // Start in the past, with previous values. The server assigns the watch ID.
    let options = WatchOptions::new()
        .with_prefix()
        .with_prev_key()
        .with_start_revision(first);
    let mut stream = client.watch("w/", Some(options)).await?;
    let created = next(&mut stream).await?;
    ensure!(created.created() && created.watch_id() == 0, "{created:?}");
    ensure!(next_events(&mut stream, 0, 2).await? == ["w/a=1", "w/b=2"]);
    client.put("w/a", "3", None).await?;
    client.delete("w/b", None).await?;
    ensure!(next_events(&mut stream, 0, 2).await? == ["w/a=3, was 1", "w/b gone, was 2"]);

    // A second watcher with an explicit ID and a filter, and a third for a single key.
    let deletes = WatchOptions::new()
        .with_all_keys()
        .with_watch_id(7)
        .with_filters([WatchFilterType::NoPut]);
    ensure!(create(&mut stream, "", deletes).await? == 7);
    ensure!(create(&mut stream, "x", WatchOptions::new()).await? == 1);
    client.put("x", "4", None).await?;
    ensure!(next_events(&mut stream, 1, 1).await? == ["x=4"]);
    client.delete("x", None).await?;
    let mut both = Vec::new();
    for _ in 0..2 {
        let response = next(&mut stream).await?;
        ensure!(response.events().len() == 1 && summarize(&response.events()[0])? == "x gone");
        both.push(response.watch_id());
    }
    both.sort_unstable();
    ensure!(both == [1, 7]);

    // A rejected watcher does not affect the stream.
    let twice = WatchOptions::new().with_watch_id(7);
    stream.watch("x", Some(twice)).await?;
    let rejected = next(&mut stream).await?;
    let reason = "mvcc: duplicate watch ID provided on the WatchStream";
    ensure!(rejected.created() && rejected.canceled() && rejected.watch_id() == -1);
    ensure!(rejected.cancel_reason() == reason, "{rejected:?}");

    // A progress notification has the store's revision and covers all watchers.
    let latest = client.put("elsewhere", "5", None).await?;
    let latest = latest.header().context("no header")?.revision();
    stream.request_progress().await?;
    let progress = next(&mut stream).await?;
    ensure!(progress.watch_id() == -1 && progress.events().is_empty());
    ensure!(progress.header().context("no header")?.revision() == latest);

    stream.cancel(0).await?;
    let canceled = next(&mut stream).await?;
    ensure!(
        canceled.watch_id() == 0 && canceled.canceled(),
        "{canceled:?}"
    );
    client.put("w/a", "6", None).await?;
    client.put("x", "7", None).await?;
    ensure!(
        next_events(&mut stream, 1, 1).await? == ["x=7"],
        "a canceled watcher gets no events"
    );

    client.compact(latest, None).await?;
    create(
        &mut stream,
        "w/a",
        WatchOptions::new().with_start_revision(first),
    )
    .await?;
    let ended = next(&mut stream).await?;
    if !ended.canceled() || ended.compact_revision() != latest {
        bail!("{ended:?}");
    }
    Ok(())
}
