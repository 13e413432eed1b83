//! Leader election with a Lease, by the algorithm of client-go. kube-rs has none of its own.
//!
//! No two clocks are compared. A candidate takes a Lease that it has seen unchanged for the whole lease duration, and the
//! leader stops if it cannot renew within two thirds of that.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub struct Election {
    leases: Api<Lease>,
    name: String,
    identity: String,
    duration: Duration,
    /// The resourceVersion of the Lease, and when it was first seen.
    observed: (Option<String>, Instant),
}

impl Election {
    /// `identity` must be unique to this process.
    pub fn new(client: &Client, name: &str, identity: &str, duration: Duration) -> Election {
        Election {
            leases: Api::default_namespaced(client.clone()),
            name: name.to_owned(),
            identity: identity.to_owned(),
            duration,
            observed: (None, Instant::now()),
        }
    }

    /// Waits for leadership and then runs `work`. Drops it and returns `None` if leadership is lost.
    pub async fn run<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let renew_deadline = self.duration * 2 / 3;
        let mut renewed = self.acquire().await;
        let renew = async {
            loop {
                sleep(self.duration / 5).await;
                match timeout_at(renewed + renew_deadline, self.acquire()).await {
                    Ok(time) => renewed = time,
                    Err(_) => return,
                }
            }
        };
        tokio::select! {
            biased;
            () = renew => None,
            output = work => Some(output),
        }
    }

    /// Retries until this process holds the Lease. Returns when the successful attempt began.
    async fn acquire(&mut self) -> Instant {
        loop {
            let started = Instant::now();
            match timeout(self.duration / 3, self.try_acquire()).await {
                Ok(Ok(true)) => return started,
                Ok(Err(error)) => eprintln!("failed to update the Lease: {error}"),
                Ok(Ok(false)) | Err(_) => {}
            }
            sleep(self.duration / 10).await;
        }
    }

    async fn try_acquire(&mut self) -> kube::Result<bool> {
        let mut lease = self.leases.get_opt(&self.name).await?.unwrap_or(Lease {
            metadata: ObjectMeta {
                name: Some(self.name.clone()),
                ..ObjectMeta::default()
            },
            spec: None,
        });
        if self.observed.0 != lease.metadata.resource_version {
            self.observed = (lease.metadata.resource_version.clone(), Instant::now());
        }
        let spec = lease.spec.get_or_insert_default();
        let is_taken = spec
            .holder_identity
            .as_ref()
            .is_some_and(|holder| *holder != self.identity);
        if is_taken && self.observed.1.elapsed() < self.duration {
            return Ok(false);
        }
        spec.holder_identity = Some(self.identity.clone());
        spec.lease_duration_seconds = self.duration.as_secs().try_into().ok();
        spec.renew_time = Some(MicroTime(Timestamp::now()));
        // Either request fails if another candidate was faster.
        match lease.metadata.resource_version {
            Some(_) => {
                self.leases
                    .replace(&self.name, &PostParams::default(), &lease)
                    .await?
            }
            None => self.leases.create(&PostParams::default(), &lease).await?,
        };
        Ok(true)
    }
}
