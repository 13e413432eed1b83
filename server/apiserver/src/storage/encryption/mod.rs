//! Encryption at rest: a [`Storage`] that encrypts values before they reach another one, and so the Raft log.

mod config;
mod provider;

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

pub use self::config::EncryptionConfig;
use self::config::SECRETS_PREFIX;
use super::codec::{ENCRYPTED_PREFIX, Encoded, decryption_error};
use super::keys::SIGNING_KEY;
use super::{
    KeyValue, KeyVersion, Op, RangeRequest, RangeResponse, Snapshot, Storage, StorageError, Txn,
    WatchClosed, WatchRequest, WatchResponse, Watcher,
};

/// Stands for a plaintext value where the configuration has no `identity` provider.
const REJECTED_PLAINTEXT: &[u8] = b"k8s:enc:identity:v1::";

impl EncryptionConfig {
    /// Decrypts a value. One that cannot be decrypted stays encrypted, and the codec reports that, so it does not affect
    /// reads of other objects.
    fn decrypt(&self, key: &[u8], value: Encoded) -> Encoded {
        let Some(rule) = self.rule(key).filter(|_| value.size() > 0) else {
            return value;
        };
        let stored = value.into_storage();
        Encoded::from_storage(if stored.starts_with(ENCRYPTED_PREFIX.as_bytes()) {
            let mut keys = rule.keys.iter().flatten();
            let plaintext = keys.find_map(|candidate| candidate.decrypt(key, &stored));
            plaintext.map_or(stored, Bytes::from)
        } else if rule.keys.iter().any(Option::is_none) {
            stored
        } else {
            Bytes::from_static(REJECTED_PLAINTEXT)
        })
    }

    fn decrypt_record(&self, record: &mut KeyValue) {
        record.value = self.decrypt(&record.key, std::mem::take(&mut record.value));
    }

    /// Returns a storage that applies this configuration.
    pub fn wrap(self: Arc<Self>, inner: Arc<dyn Storage>) -> Arc<dyn Storage> {
        if self.rules.is_empty() {
            return inner;
        }
        Arc::new(EncryptedStorage {
            inner,
            config: self,
        })
    }

    /// Checks that the Secrets, the token signing key and all configured resources can be decrypted.
    ///
    /// # Errors
    ///
    /// Returns a message that names the first value that cannot.
    pub fn verify(&self, inner: &dyn Storage) -> Result<(), String> {
        let snapshot = inner.snapshot();
        let configured = self.rules.iter().flat_map(|rule| &rule.prefixes);
        for prefix in configured
            .map(String::as_str)
            .chain([SECRETS_PREFIX, SIGNING_KEY])
        {
            let mut range = RangeRequest::prefix(prefix);
            loop {
                let page = inner.next_page(&snapshot, &mut range);
                let page = page.map_err(|error| format!("cannot read {prefix}: {error:?}"))?;
                if page.is_empty() {
                    break;
                }
                for mut record in page {
                    self.decrypt_record(&mut record);
                    if let Some(error) = decryption_error(&record.value) {
                        return Err(format!(
                            "cannot read {}: {error}",
                            record.key.escape_ascii()
                        ));
                    }
                }
            }
        }
        Ok(())
    }
}

struct EncryptedStorage {
    inner: Arc<dyn Storage>,
    config: Arc<EncryptionConfig>,
}

impl Storage for EncryptedStorage {
    fn range(
        &self,
        snapshot: &Snapshot,
        request: &RangeRequest,
    ) -> Result<RangeResponse, StorageError> {
        let mut response = self.inner.range(snapshot, request)?;
        let config = self.config.clone();
        response.records = Box::new(response.records.map(move |mut record| {
            config.decrypt_record(&mut record);
            record
        }));
        Ok(response)
    }

    fn page(
        &self,
        snapshot: &Snapshot,
        request: &RangeRequest,
    ) -> Result<Vec<KeyValue>, StorageError> {
        let mut page = self.inner.page(snapshot, request)?;
        page.iter_mut()
            .for_each(|record| self.config.decrypt_record(record));
        Ok(page)
    }

    fn txn(
        &self,
        mut txn: Txn,
        author: String,
    ) -> BoxFuture<'_, Result<Option<i64>, StorageError>> {
        for op in &mut txn.ops {
            if let Op::Put { key, value, .. } = op
                && let Some(Some(current)) = self.config.rule(key).map(|rule| &rule.keys[0])
            {
                let Some(encrypted) = current.encrypt(key, &std::mem::take(value).into_storage())
                else {
                    return Box::pin(async {
                        Err(StorageError::Internal("encryption failed".to_owned()))
                    });
                };
                *value = Encoded::from_storage(encrypted.into());
            }
        }
        self.inner.txn(txn, author)
    }

    fn is_encrypted(&self, key: &str) -> bool {
        let rule = self.config.rule(key.as_bytes());
        rule.is_some_and(|rule| rule.keys.iter().any(Option::is_some))
    }

    fn is_stale(&self, snapshot: &Snapshot, key: &str) -> Result<bool, StorageError> {
        let Some(rule) = self.config.rule(key.as_bytes()) else {
            return Ok(false);
        };
        let request = RangeRequest {
            key: Bytes::copy_from_slice(key.as_bytes()),
            ..RangeRequest::default()
        };
        let record = self.inner.range(snapshot, &request)?.records.next();
        Ok(record.is_some_and(|record| {
            let stored = record.value.into_storage();
            match &rule.keys[0] {
                Some(current) => current.decrypt(key.as_bytes(), &stored).is_none(),
                None => stored.starts_with(ENCRYPTED_PREFIX.as_bytes()),
            }
        }))
    }

    fn watch(&self, request: WatchRequest) -> Box<dyn Watcher> {
        Box::new(DecryptingWatcher {
            inner: self.inner.watch(request),
            config: self.config.clone(),
        })
    }

    fn previous_value(&self, key: &[u8], revision: i64) -> Result<Option<Encoded>, StorageError> {
        let value = self.inner.previous_value(key, revision)?;
        Ok(value.map(|value| self.config.decrypt(key, value)))
    }

    fn history(
        &self,
        key: &[u8],
        max_revision: i64,
        visit: &mut dyn FnMut(KeyVersion) -> bool,
    ) -> Result<(), StorageError> {
        self.inner.history(key, max_revision, &mut |mut version| {
            self.config.decrypt_record(&mut version.record);
            visit(version)
        })
    }

    fn snapshot(&self) -> Snapshot {
        self.inner.snapshot()
    }

    fn revisions(&self, snapshot: &Snapshot, key: &str) -> Option<(i64, i64)> {
        self.inner.revisions(snapshot, key)
    }

    fn stored_size(&self, snapshot: &Snapshot, key: &str) -> usize {
        self.inner.stored_size(snapshot, key)
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<(), StorageError>> {
        self.inner.read_barrier()
    }

    fn grant_lease(&self, id: i64, ttl: i64) -> BoxFuture<'_, Result<i64, StorageError>> {
        self.inner.grant_lease(id, ttl)
    }

    fn lease_exists(&self, id: i64) -> bool {
        self.inner.lease_exists(id)
    }

    fn is_leader(&self) -> bool {
        self.inner.is_leader()
    }

    fn has_leader(&self) -> bool {
        self.inner.has_leader()
    }

    fn cut_off(&self) -> tokio::sync::watch::Receiver<bool> {
        self.inner.cut_off()
    }

    fn now(&self) -> i64 {
        self.inner.now()
    }

    fn monotonic_now(&self) -> Duration {
        self.inner.monotonic_now()
    }
}

struct DecryptingWatcher {
    inner: Box<dyn Watcher>,
    config: Arc<EncryptionConfig>,
}

impl Watcher for DecryptingWatcher {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<WatchResponse, WatchClosed>> {
        self.inner.poll_next(context).map_ok(|mut response| {
            if let WatchResponse::Events { events, .. } = &mut response {
                for event in events {
                    self.config.decrypt_record(&mut event.kv);
                    let previous = event.prev_value.take();
                    event.prev_value =
                        previous.map(|value| self.config.decrypt(&event.kv.key, value));
                }
            }
            response
        })
    }

    fn request_progress(&self) {
        self.inner.request_progress();
    }
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, Engine as _};

    use super::*;

    const SECRET: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";
    const KEY: &[u8] = b"/registry/secrets/default/a";

    fn parse(resources: &str, providers: &str) -> Result<EncryptionConfig, String> {
        EncryptionConfig::parse(&format!(
            "{{apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration, \
             resources: [{{resources: [{resources}], providers: [{providers}]}}]}}"
        ))
    }

    fn provider(name: &str) -> String {
        format!("{{{name}: {{keys: [{{name: a, secret: '{SECRET}'}}]}}}}")
    }

    fn decrypt(config: &EncryptionConfig, key: &[u8], stored: &[u8]) -> Result<Bytes, String> {
        let value = config.decrypt(key, Encoded::from_storage(stored.to_vec().into()));
        decryption_error(&value).map_or(Ok(value.into_storage()), Err)
    }

    /// The transformers of `k8s.io/apiserver` produced these values.
    #[test]
    fn values_from_kube_apiserver_and_our_own_are_decrypted() {
        for (name, upstream) in [
            (
                "aesgcm",
                "azhzOmVuYzphZXNnY206djE6YToBbxEfo08GpEDtnvRI04GaBRSa8oqpXYF5xZodPsyGwQzP",
            ),
            (
                "aescbc",
                "azhzOmVuYzphZXNjYmM6djE6YTrLTH2ybQL2VlqTFXtVSEz3NA8XuhjGhYrWXU+knl41xA==",
            ),
            (
                "secretbox",
                "azhzOmVuYzpzZWNyZXRib3g6djE6YToRBQzm3S+j/v5D204Qv/oRmAAcpBqCVkgembAPWtvwemXo8Sqkrp0Yx8DqYKgt",
            ),
        ] {
            let config = parse("secrets", &provider(name)).unwrap();
            let upstream = BASE64_STANDARD.decode(upstream).unwrap();
            let key = config.rules[0].keys[0].as_ref().unwrap();
            let own = key.encrypt(KEY, b"sesame").unwrap();
            assert_ne!(own, key.encrypt(KEY, b"sesame").unwrap());
            for stored in [upstream, own] {
                assert_eq!(decrypt(&config, KEY, &stored).unwrap(), "sesame", "{name}");
                let error = decrypt(&config, KEY, &stored[..stored.len() - 1]).unwrap_err();
                assert!(error.contains(name), "{error}");
            }
        }
    }

    #[test]
    fn plaintext_needs_the_identity_provider() {
        let strict = parse("secrets", &provider("aesgcm")).unwrap();
        assert!(
            decrypt(&strict, KEY, b"{}")
                .unwrap_err()
                .contains("identity")
        );
        assert!(decrypt(&strict, b"/registry/configmaps/default/a", b"{}").is_ok());
        let lenient = parse("secrets", &(provider("aesgcm") + ", {identity: {}}")).unwrap();
        assert!(decrypt(&lenient, KEY, b"{}").is_ok());
    }

    #[test]
    fn resources_and_wildcards_select_keys() {
        let keys = [
            SIGNING_KEY,
            "/registry/minions/a",
            "/registry/deployments/default/a",
            "/registry/example.com/widgets/a",
            "/registry/holdfast/api",
        ];
        for (resources, expected) in [
            ("secrets", "10000"),
            ("nodes, widgets.example.com", "01010"),
            ("'*.'", "11000"),
            ("'*.apps', '*.example.com'", "00110"),
            ("'*.*'", "11110"),
        ] {
            let config = parse(resources, "{identity: {}}").unwrap();
            let covered = keys.map(|key| {
                if config.rule(key.as_bytes()).is_some() {
                    "1"
                } else {
                    "0"
                }
            });
            assert_eq!(covered.concat(), expected, "{resources}");
        }
    }

    #[test]
    fn invalid_configurations_are_rejected_without_revealing_keys() {
        for (resources, providers) in [
            ("secret", provider("aesgcm")),
            ("'*'", provider("aesgcm")),
            ("secrets", provider("aes")),
            ("secrets", provider("aesgcm").replace("MDEy", "")),
            ("secrets", "{kms: {name: a}}".to_owned()),
            ("secrets", String::new()),
        ] {
            let error = parse(resources, &providers).err().unwrap();
            assert!(!error.contains(&SECRET[8..20]), "{error}");
        }
    }
}
