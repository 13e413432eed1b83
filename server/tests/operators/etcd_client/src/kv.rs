//! The KV API: puts, gets, deletes, transactions, compaction, and how the library reports errors.

use anyhow::{Context, Result, ensure};
use etcd_client::{
    Client, Compare, CompareOp, DeleteOptions, Error, GetOptions, GetResponse, PutOptions,
    SortOrder, SortTarget, Txn, TxnOp, TxnOpResponse,
};

fn pairs(response: &GetResponse) -> Result<Vec<(&str, &str)>> {
    let pairs = response.kvs().iter();
    let pairs = pairs.map(|kv| Ok((kv.key_str()?, kv.value_str()?)));
    pairs.collect()
}

pub(crate) async fn run(mut client: Client) -> Result<()> {
    for (key, value) in [("k/a", "1"), ("k/b", "2"), ("k/c", "3")] {
        client.put(key, value, None).await?;
    }
    let options = PutOptions::new().with_prev_key();
    let response = client.put("k/a", "4", Some(options)).await?;
    let previous = response.prev_key().context("no previous value")?;
    ensure!(previous.value_str()? == "1" && previous.version() == 1);

    let response = client.get("k/a", None).await?;
    ensure!(pairs(&response)? == [("k/a", "4")] && response.kvs()[0].version() == 2);
    let options = GetOptions::new()
        .with_prefix()
        .with_sort(SortTarget::Value, SortOrder::Descend)
        .with_limit(2);
    let response = client.get("k/", Some(options)).await?;
    ensure!(
        pairs(&response)? == [("k/a", "4"), ("k/c", "3")],
        "{response:?}"
    );
    ensure!(response.count() == 3 && response.more());
    let past = previous.mod_revision();
    let response = client
        .get("k/a", Some(GetOptions::new().with_revision(past)))
        .await?;
    ensure!(pairs(&response)? == [("k/a", "1")]);

    let txn = |value: &str| {
        Txn::new()
            .when([Compare::value("k/b", CompareOp::Equal, "2")])
            .and_then([
                TxnOp::put("k/b", value, None),
                TxnOp::get("k/b", None),
                TxnOp::delete("k/c", None),
            ])
            .or_else([TxnOp::get("k/", Some(GetOptions::new().with_prefix()))])
    };
    let response = client.txn(txn("5")).await?;
    ensure!(response.succeeded());
    match &response.op_responses()[..] {
        [
            TxnOpResponse::Put(_),
            TxnOpResponse::Get(get),
            TxnOpResponse::Delete(delete),
        ] => ensure!(pairs(get)? == [("k/b", "5")] && delete.deleted() == 1),
        other => anyhow::bail!("{other:?}"),
    }
    let response = client.txn(txn("6")).await?;
    ensure!(!response.succeeded());
    match &response.op_responses()[..] {
        [TxnOpResponse::Get(get)] => ensure!(pairs(get)? == [("k/a", "4"), ("k/b", "5")]),
        other => anyhow::bail!("{other:?}"),
    }

    let options = DeleteOptions::new().with_prefix().with_prev_key();
    let response = client.delete("k/", Some(options)).await?;
    ensure!(response.deleted() == 2 && response.prev_kvs().len() == 2);
    let revision = response.header().context("no header")?.revision();
    client.compact(revision, None).await?;
    let options = GetOptions::new().with_revision(past);
    match client.get("k/a", Some(options)).await {
        Err(Error::GRpcStatus(status)) => {
            ensure!(status.message() == "etcdserver: mvcc: required revision has been compacted")
        }
        other => anyhow::bail!("{other:?}"),
    }
    Ok(())
}
