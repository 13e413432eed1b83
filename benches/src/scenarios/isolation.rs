//! How well Holdfast isolates clients: the latency of a bystander while another client sends a disruptive load.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use clap::builder::{PossibleValue, PossibleValuesParser};
use serde_json::json;
use tokio::runtime::Builder;
use tokio::task::JoinSet;
use tokio::time::{sleep_until, timeout};

use crate::args::{self, Invocation};
use crate::console::note;
use crate::load::timed::{self, RequestFactory, TimedLoad};
use crate::load::unary::{self, RANGE};
use crate::process::Usage;
use crate::report::{Layout, Measurement, OutputArgs, Report};
use crate::servers::{
    Certificates, Environment, RunDir, Server, ServerArgs, ServerKind, ServerSpec,
};
use crate::wire::{self, Endpoint, Method, Request};

/// Options of `isolation`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only these scenarios, in addition to the baseline
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(
        SCENARIOS.map(|(name, help, ..)| PossibleValue::new(name).help(help))
    ))]
    scenarios: Vec<String>,
    /// Duration of each scenario
    #[arg(long, default_value = "10", value_parser = args::seconds)]
    seconds: Duration,
    /// Short, small runs to check the setup; the results are not meaningful
    #[arg(long, conflicts_with = "seconds")]
    quick: bool,
    #[command(flatten)]
    server: ServerArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Name, help text, number and size of the ConfigMaps to create first, and one round of the load.
type Scenario = (&'static str, &'static str, (u32, usize), Round);
type Round = fn(&Target) -> Result<()>;

const BASELINE: &str = "baseline";

#[rustfmt::skip]
const SCENARIOS: [Scenario; 9] = [
    (BASELINE, "No other load", (0, 0), |target| target.hold(&[])),
    ("large-bodies", "Pods of almost 3 MB that fail validation", (0, 0), large_bodies),
    ("selectors", "A label selector with 1,000 terms over 3,000 objects", (3_000, 10), selectors),
    ("unfinished-requests", "500 requests of 1.9 MB whose last byte is never sent", (0, 0), unfinished_requests),
    ("unread-watches", "800 unread watches of a 900 kB object that changes", (1, 900_000), unread_watches),
    ("unread-lists", "200 unread lists of 10 MB", (200, 50_000), unread_lists),
    ("unread-ranges", "200 unread ranges of 10 MB on the etcd port", (200, 50_000), unread_ranges),
    ("large-ranges", "Ranges of 100 MB on the etcd port, read in full", (1_000, 100_000), large_ranges),
    ("handshakes", "10,000 new TLS connections per minute", (0, 0), handshakes),
];

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
/// Gets per second of the bystander.
const BYSTANDER_RATE: f64 = 500.0;
/// How long a round keeps its connections open.
const HOLD: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// `--quick` divides counts and durations by this.
const QUICK_DIVISOR: u32 = 40;

/// The ports of the server under test.
struct Target {
    etcd: Endpoint,
    api: SocketAddr,
    api_tls: Endpoint,
    /// 1, or [`QUICK_DIVISOR`].
    divisor: u32,
}

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let spec = ServerSpec::new(ServerKind::EtcdPort, &args.server)?;
    let directory = RunDir::new(&args.server)?;
    let mut report = Report::new(Environment::now(
        &directory.path,
        [&spec.binary].into_iter(),
    ));
    let certificates = Certificates::generate(&directory.path)?;
    // The range scenarios read the ConfigMaps through the etcd port.
    let flags = [
        format!("--api-cert-dir={}", directory.path.display()),
        "--guard-registry=false".to_owned(),
    ];
    let divisor = if args.quick { QUICK_DIVISOR } else { 1 };
    let duration = args.seconds / divisor;
    let (path, mut rows) = (directory.path.join("server"), Vec::new());
    for scenario @ (name, help, ..) in SCENARIOS {
        let is_selected = args.scenarios.is_empty() || args.scenarios.contains(&name.to_owned());
        if !is_selected && name != BASELINE {
            continue;
        }
        note!("{name}: {help}");
        let row = spec.run(&path, &flags, |server: &mut Server| {
            let target = Target {
                etcd: server.endpoint(),
                api: server.plain_api()?,
                api_tls: certificates.endpoint(server.tls_api()?),
                divisor,
            };
            measure(scenario, &target, server.pid(), duration)
        });
        rows.push(row.with_context(|| format!("scenario {name}"))?);
    }
    report.add_paragraph(format!(
        "Each scenario runs on a new Holdfast node for {duration:?}. The latencies are those of a bystander that sends \
         {BYSTANDER_RATE} linearizable gets per second to the etcd port, measured from the scheduled time of each get."
    ));
    let layout = Layout {
        rows: "scenario",
        servers: &[""],
        columns: &["p50 ms", "p99 ms", "max ms", "RSS before MB", "peak RSS MB"],
        ratios: 0,
    };
    report.add_table(layout.table(&rows));
    report.publish(&args.output, invocation, &rows)
}

/// Repeats the scenario's load, at least once, until the bystander has finished.
fn measure(
    scenario: Scenario,
    target: &Target,
    pid: u32,
    duration: Duration,
) -> Result<Measurement> {
    let (name, _, (count, bytes), round) = scenario;
    for number in 0..target.scaled(count) {
        let body = config_map(number, &"x".repeat(bytes));
        call(target.api, &format!("POST {CONFIG_MAPS}"), &body, 201)?;
    }
    let gets = || -> RequestFactory {
        let mut request = Request::get("/bystander/", false);
        Box::new(move |_, random| request.fill(0, 0, random))
    };
    let bystander = TimedLoad {
        endpoint: target.etcd,
        // Several connections, because the server assigns each to one of its threads.
        connections: 16,
        in_flight: 8,
        rate: Some(BYSTANDER_RATE),
        duration,
        interval: duration,
        path: RANGE,
    };
    let before = Usage::for_pid(pid)?;
    let latency = thread::scope(|scope| {
        let bystander =
            scope.spawn(|| timed::run(&bystander, gets, unary::check_revision, |_| Ok(())));
        round(target)?;
        while !bystander.is_finished() {
            round(target)?;
        }
        bystander
            .join()
            .map_err(|_| anyhow!("the bystander panicked"))?
    })?
    .latency;
    let milliseconds = [latency.p50_us, latency.p99_us, latency.max_us].map(|us| us / 1e3);
    let megabytes =
        [before.rss_kib, Usage::for_pid(pid)?.peak_rss_kib].map(|kib| kib as f64 * 1024.0 / 1e6);
    Ok(Measurement {
        row: name.to_owned(),
        server: "",
        values: milliseconds
            .into_iter()
            .chain(megabytes)
            .map(Some)
            .collect(),
    })
}

impl Target {
    fn scaled(&self, count: u32) -> u32 {
        count.div_ceil(self.divisor)
    }

    fn open(&self, count: u32, open: impl Fn() -> Result<TcpStream>) -> Result<Vec<TcpStream>> {
        (0..self.scaled(count)).map(|_| open()).collect()
    }

    /// Keeps the connections open for a while, without reading.
    fn hold(&self, _connections: &[TcpStream]) -> Result<()> {
        thread::sleep(HOLD / self.divisor);
        Ok(())
    }
}

fn large_bodies(target: &Target) -> Result<()> {
    let port = |number| format!(r#"{{"containerPort":1,"hostPort":{number}}}"#);
    let ports: Vec<_> = (0..target.scaled(78_000)).map(port).collect();
    // The first port is a duplicate, so the pod is invalid at any scale.
    let container = format!(
        r#"{{"name":"a","image":"a","ports":[{},{}]}}"#,
        port(1),
        ports.join(",")
    );
    let pod = format!(r#"{{"metadata":{{"name":"large"}},"spec":{{"containers":[{container}]}}}}"#);
    call(
        target.api,
        "POST /api/v1/namespaces/default/pods",
        &pod,
        422,
    )
}

fn selectors(target: &Target) -> Result<()> {
    let terms: Vec<_> = (0..1_000).map(|number| format!("!x{number}")).collect();
    let request = format!("GET {CONFIG_MAPS}?labelSelector={}", terms.join(","));
    call(target.api, &request, "", 200)
}

fn unfinished_requests(target: &Target) -> Result<()> {
    let body = vec![b' '; 1_900_000];
    target.hold(&target.open(500, || {
        let mut stream = send_head(target.api, &format!("POST {CONFIG_MAPS}"), body.len() + 1)?;
        // The server may reject the request before the body is sent.
        let _ = stream.write_all(&body);
        Ok(stream)
    })?)
}

fn unread_watches(target: &Target) -> Result<()> {
    let watches = target.open(800, || {
        let stream = send(target.api, &format!("GET {CONFIG_MAPS}?watch=true"), "")?;
        expect_status(&stream, 200).map(|()| stream)
    })?;
    for letter in ["a", "b", "c", "d", "e"] {
        let body = config_map(0, &letter.repeat(900_000));
        call(target.api, &format!("PUT {CONFIG_MAPS}/item-0"), &body, 200)?;
    }
    target.hold(&watches)
}

fn unread_lists(target: &Target) -> Result<()> {
    let lists = target.open(200, || send(target.api, &format!("GET {CONFIG_MAPS}"), ""))?;
    target.hold(&lists)?;
    expect_status(&lists[0], 200)
}

fn unread_ranges(target: &Target) -> Result<()> {
    let all_keys = r#"{"key":"AA==","range_end":"AA=="}"#;
    let ranges = target.open(200, || {
        send(target.etcd.address, "POST /v3/kv/range", all_keys)
    })?;
    target.hold(&ranges)?;
    expect_status(&ranges[0], 200)
}

fn large_ranges(target: &Target) -> Result<()> {
    let (method, request) = (
        Method::new(target.etcd, RANGE)?,
        Request::list("/", 0).fixed(),
    );
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut channel = wire::connect(target.etcd).await?;
        timeout(
            REQUEST_TIMEOUT,
            channel.download(&method, request, |_| Ok(())),
        )
        .await?
    })
}

/// Opens connections at a fixed rate, without waiting for earlier ones. Each sends one request.
fn handshakes(target: &Target) -> Result<()> {
    const PER_SECOND: u32 = 10_000 / 60;
    let endpoint = target.api_tls;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let (start, mut clients) = (Instant::now(), JoinSet::new());
        for number in 1..=target.scaled(PER_SECOND) {
            sleep_until((start + Duration::from_secs(1) * number / PER_SECOND).into()).await;
            let request = http::Request::get(endpoint.url() + "/livez").body(())?;
            clients.spawn(timeout(REQUEST_TIMEOUT, async move {
                let mut channel = wire::connect(endpoint).await?;
                channel.send_http(request, Bytes::new()).await.map(drop)
            }));
        }
        clients
            .join_all()
            .await
            .into_iter()
            .try_for_each(|result| result?)
    })
}

fn config_map(number: u32, text: &str) -> String {
    json!({ "metadata": { "name": format!("item-{number}") }, "data": { "text": text } })
        .to_string()
}

/// Starts an HTTP/1.1 request on a new connection; `request` is its method and path. An HTTP client would read the
/// response, which several scenarios must not do.
fn send_head(address: SocketAddr, request: &str, length: usize) -> Result<TcpStream> {
    let mut stream =
        TcpStream::connect(address).with_context(|| format!("connecting to {address}"))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    stream.set_write_timeout(Some(REQUEST_TIMEOUT))?;
    let head = format!(
        "{request} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/json\r\n\
         content-length: {length}\r\n\r\n"
    );
    stream.write_all(head.as_bytes())?;
    Ok(stream)
}

fn send(address: SocketAddr, request: &str, body: &str) -> Result<TcpStream> {
    let mut stream = send_head(address, request, body.len())?;
    stream.write_all(body.as_bytes())?;
    Ok(stream)
}

fn expect_status(mut stream: &TcpStream, status: u16) -> Result<()> {
    let mut line = *b"HTTP/1.1 000";
    stream.read_exact(&mut line).context("reading a response")?;
    let line = String::from_utf8_lossy(&line);
    ensure!(
        line.ends_with(&status.to_string()),
        "expected status {status}, got {line}"
    );
    Ok(())
}

/// Sends a request, checks the status and discards the response.
fn call(address: SocketAddr, request: &str, body: &str, status: u16) -> Result<()> {
    let mut stream = send(address, request, body)?;
    expect_status(&stream, status)?;
    io::copy(&mut stream, &mut io::sink())?;
    Ok(())
}
