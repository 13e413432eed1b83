//! A TCP proxy to the server whose connections can be cut.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::session::config;

pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    open: watch::Sender<bool>,
}

impl Proxy {
    pub(crate) async fn start() -> Result<Self> {
        let url = config().await?.cluster_url;
        let host = url.host().context("no host in the kubeconfig")?.to_owned();
        let port = url.port_u16().context("no port in the kubeconfig")?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let (open, state) = watch::channel(true);
        tokio::spawn(async move {
            while let Ok((mut downstream, _)) = listener.accept().await {
                let mut state = state.clone();
                if !*state.borrow() {
                    continue;
                }
                let host = host.clone();
                tokio::spawn(async move {
                    let Ok(mut upstream) = TcpStream::connect((host, port)).await else {
                        return;
                    };
                    tokio::select! {
                        _ = copy_bidirectional(&mut downstream, &mut upstream) => {}
                        _ = state.wait_for(|is_open| !is_open) => {}
                    }
                });
            }
        });
        Ok(Self { address, open })
    }

    /// Closes all connections and rejects new ones.
    pub(crate) fn close(&self) {
        self.open.send_replace(false);
    }

    pub(crate) fn open(&self) {
        self.open.send_replace(true);
    }
}
