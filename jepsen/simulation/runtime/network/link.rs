//! A link to one peer: its calls and streams, on simulated connections.

use super::*;

#[derive(Clone)]
pub(super) struct Link {
    pub(super) network: Network,
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) handshakes: Arc<Handshakes>,
}

impl Link {
    /// Connects, and performs the handshake if necessary.
    async fn connect(&self) -> Result<(Connection, Arc<Inbound>), PeerError> {
        let (connection, inbound) = self.reach().await?;
        let Handshakes {
            handshaker,
            incarnations,
        } = &*self.handshakes;
        if incarnations.lock().get(&self.to) != Some(&connection.incarnation) {
            let handshake = handshaker.begin(self.to)?;
            let reply = match <dyn Peer>::hello(self, handshake.request()).await {
                Err(error @ PeerError::Removed(_)) => {
                    handshake.rejected_as_removed();
                    return Err(error);
                }
                reply => reply?,
            };
            handshaker.finish(handshake, reply).await?;
            incarnations.lock().insert(self.to, connection.incarnation);
        }
        Ok((connection, inbound))
    }

    /// Waits until this end considers the other member reachable. Sends no message.
    async fn reach(&self) -> Result<(Connection, Arc<Inbound>), PeerError> {
        let until = SimInstant::now() + CONNECT_TIMEOUT;
        loop {
            let mut changes = self.network.changes.subscribe();
            let found = {
                let state = self.network.state.lock();
                let host = state.hosts.get(&self.to);
                host.map(|host| (host.group, Arc::clone(&host.inbound)))
            };
            if let Some((incarnation, inbound)) = found {
                let connection = Connection {
                    network: self.network.clone(),
                    from: self.from,
                    to: self.to,
                    incarnation,
                };
                let is_up = match connection.link_state() {
                    LinkState::Open => true,
                    // The connection from before the silence has not timed out yet.
                    LinkState::Silent { since } => {
                        SimInstant::now() < since + self.network.keep_alive
                    }
                    LinkState::Closed => {
                        Simulation::sleep(REDIAL_DELAY).await;
                        return Err(PeerError::NotConnected(self.to));
                    }
                };
                if is_up {
                    return Ok((connection, inbound));
                }
            }
            let changed = Simulation::timeout_at(until, changes.changed()).await;
            if changed.is_err() {
                return Err(PeerError::NotConnected(self.to));
            }
        }
    }

    /// Performs a unary call.
    fn unary<Q, A, F>(
        &self,
        request: Q,
        may_duplicate: bool,
        handler: F,
    ) -> BoxFuture<Result<A, PeerError>>
    where
        Q: Clone + Send + 'static,
        A: Send + 'static,
        F: Fn(Arc<dyn Peer>, Q) -> BoxFuture<Result<A, PeerError>> + Send + Sync + 'static,
    {
        let link = self.clone();
        Box::pin(async move {
            let connected = link.connect().await?;
            link.unary_on(connected, request, may_duplicate, handler)
                .await
        })
    }

    /// Like `unary`, on an existing connection.
    fn unary_on<Q, A, F>(
        &self,
        (connection, inbound): (Connection, Arc<Inbound>),
        request: Q,
        may_duplicate: bool,
        handler: F,
    ) -> BoxFuture<Result<A, PeerError>>
    where
        Q: Clone + Send + 'static,
        A: Send + 'static,
        F: Fn(Arc<dyn Peer>, Q) -> BoxFuture<Result<A, PeerError>> + Send + Sync + 'static,
    {
        let link = self.clone();
        Box::pin(async move {
            let is_duplicated = may_duplicate && link.network.is_duplicated(link.from, link.to);
            let handler = Arc::new(handler);
            let (sender, mut responses) = unbounded_channel();
            for _ in 0..1 + u8::from(is_duplicated) {
                let Some(arrival) = link.network.draw_arrival(link.from, link.to) else {
                    continue;
                };
                let (connection, inbound) = (connection.clone(), Arc::clone(&inbound));
                let (request, handler, sender) =
                    (request.clone(), Arc::clone(&handler), sender.clone());
                spawn_in_callee(connection.incarnation, async move {
                    if !connection.arrival(arrival).await {
                        return;
                    }
                    let response = match connection.callee(&inbound) {
                        Some(local) => handler(local, request).await,
                        None => Err(starting()),
                    };
                    if let Some(arrival) = connection
                        .network
                        .draw_arrival(connection.to, connection.from)
                    {
                        sender.send((arrival, over_the_wire(response))).ok();
                    }
                });
            }
            drop(sender);
            let call = connection.unless_broken(async {
                let (arrival, response) = responses.recv().await?;
                connection
                    .reverse()
                    .arrival(arrival)
                    .await
                    .then_some(response)
            });
            match call.await.flatten() {
                Some(response) => response,
                None => {
                    // The request or the response was lost, which takes time to detect.
                    let longest = u64::try_from(link.network.keep_alive.as_micros());
                    let micros = link.network.random(0..longest.unwrap_or(u64::MAX));
                    Simulation::sleep(Duration::from_micros(micros)).await;
                    Err(broken())
                }
            }
        })
    }

    /// Opens a bidirectional stream.
    fn open<Q, A, F>(
        &self,
        requests: RequestStream<Q>,
        open: F,
    ) -> BoxFuture<Result<ResponseStream<A>, PeerError>>
    where
        Q: Send + 'static,
        A: Send + 'static,
        F: FnOnce(
                Arc<dyn Peer>,
                RequestStream<Q>,
            ) -> BoxFuture<Result<ResponseStream<A>, PeerError>>
            + Send
            + 'static,
    {
        let link = self.clone();
        Box::pin(async move {
            let (connection, inbound) = link.connect().await?;
            let (request_sender, request_receiver) = unbounded_channel();
            let (response_sender, response_receiver) = unbounded_channel();
            let (stop, stopped) = AbortHandle::new_pair();
            let sending = send_requests(connection.clone(), requests, request_sender);
            drop(Simulation::spawn(Abortable::new(sending, stopped)));
            let guard = AbortOnDrop(stop);

            let (breaks, broken_off) = AbortHandle::new_pair();
            let incoming = incoming(connection.clone(), request_receiver, breaks);
            let reverse = connection.reverse();
            let opening = link.network.draw_arrival(link.from, link.to);
            let serving = async move {
                let Some(opening) = opening else { return };
                if !reverse.reverse().arrival(opening).await {
                    return;
                }
                let opened = match reverse.callee(&inbound) {
                    Some(local) => open(local, incoming).await,
                    None => Err(starting()),
                };
                send_responses(reverse, opened, response_sender).await;
            };
            // No responses are sent on a broken connection.
            let serving = Abortable::new(serving, broken_off);
            spawn_in_callee(connection.incarnation, async move {
                serving.await.ok();
            });

            let mut responses = Incoming {
                connection: connection.reverse(),
                receiver: response_receiver,
            };
            match responses.next().await {
                Some(Frame::Opened) => {}
                Some(Frame::Failed(error)) => return Err(error),
                Some(Frame::Ended | Frame::Item(_)) | None => return Err(broken()),
            }
            let responses = stream::unfold(Some((responses, guard)), |state| async move {
                let (mut responses, guard) = state?;
                match responses.next().await {
                    Some(Frame::Item(item)) => Some((Ok(item), Some((responses, guard)))),
                    Some(Frame::Failed(error)) => Some((Err(error), None)),
                    Some(Frame::Ended) => None,
                    Some(Frame::Opened) | None => Some((Err(broken()), None)),
                }
            });
            Ok(Box::pin(responses) as ResponseStream<A>)
        })
    }
}

/// Aborts a task when dropped.
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A message from the server on a stream.
enum Frame<T> {
    Opened,
    Item(T),
    Failed(PeerError),
    Ended,
}

fn starting() -> PeerError {
    PeerError::Rejected("the member is starting".to_owned())
}

/// Converts an error to the form that the caller receives.
fn over_the_wire<T>(response: Result<T, PeerError>) -> Result<T, PeerError> {
    response.map_err(|error| match error {
        PeerError::Rejected(reason) => PeerError::Rejected(reason),
        PeerError::Removed(by) => PeerError::Removed(by),
        other => PeerError::Interrupted(other.to_string()),
    })
}

/// A message of a stream with its arrival time; `None` if it is lost, which breaks the stream.
type Sent<T> = Option<(SimInstant, T)>;

/// Sends a message in order. Returns false if it is lost or the receiver is gone.
fn send<T>(
    connection: &Connection,
    last: &mut SimInstant,
    sender: &UnboundedSender<Sent<T>>,
    item: T,
) -> bool {
    let sent = connection
        .network
        .draw_arrival(connection.from, connection.to)
        .map(|arrival| {
            *last = arrival.max(*last);
            (*last, item)
        });
    let is_lost = sent.is_none();
    sender.send(sent).is_ok() && !is_lost
}

async fn send_requests<T>(
    connection: Connection,
    mut requests: RequestStream<T>,
    sender: UnboundedSender<Sent<T>>,
) {
    let mut last = SimInstant::now();
    while let Some(request) = requests.next().await {
        if !send(&connection, &mut last, &sender, request) {
            return;
        }
    }
}

async fn send_responses<T: Send + 'static>(
    connection: Connection,
    opened: Result<ResponseStream<T>, PeerError>,
    sender: UnboundedSender<Sent<Frame<T>>>,
) {
    let mut last = SimInstant::now();
    let mut responses = match opened {
        Ok(responses) => responses,
        Err(error) => {
            let Err(error) = over_the_wire::<()>(Err(error)) else {
                return;
            };
            send(&connection, &mut last, &sender, Frame::Failed(error));
            return;
        }
    };
    if !send(&connection, &mut last, &sender, Frame::Opened) {
        return;
    }
    while let Some(response) = connection.unless_broken(responses.next()).await {
        let response = match response.map(over_the_wire) {
            Some(Ok(item)) => Frame::Item(item),
            Some(Err(error)) => Frame::Failed(error),
            None => Frame::Ended,
        };
        let is_last = !matches!(response, Frame::Item(_));
        if !send(&connection, &mut last, &sender, response) || is_last {
            return;
        }
    }
}

/// The receiving end of a stream.
struct Incoming<T> {
    connection: Connection,
    receiver: UnboundedReceiver<Sent<T>>,
}

impl<T> Incoming<T> {
    /// Returns the next message, or `None` if the sender is gone or the connection broke.
    async fn next(&mut self) -> Option<T> {
        let Self {
            connection,
            receiver,
        } = self;
        let Some(sent) = connection.unless_broken(receiver.recv()).await? else {
            // A machine without power cannot signal the end of its stream.
            connection.unless_broken(connection.open()).await;
            return None;
        };
        let (arrival, item) = sent?;
        connection.arrival(arrival).await.then_some(item)
    }
}

/// Returns the incoming requests of a stream. If the stream breaks, its responses are aborted too.
fn incoming<T: Send + 'static>(
    connection: Connection,
    receiver: UnboundedReceiver<Sent<T>>,
    breaks: AbortHandle,
) -> RequestStream<T> {
    let incoming = Incoming {
        connection,
        receiver,
    };
    Box::pin(stream::unfold(
        (incoming, breaks),
        |(mut incoming, breaks)| async move {
            let Incoming {
                connection,
                receiver,
            } = &mut incoming;
            let item = match connection.unless_broken(receiver.recv()).await {
                // The sender has finished, provided that it can still signal that.
                Some(None) if connection.unless_broken(connection.open()).await.is_some() => {
                    return None;
                }
                Some(Some(Some((arrival, item)))) => {
                    connection.arrival(arrival).await.then_some(item)
                }
                Some(Some(None) | None) | None => None,
            };
            let Some(item) = item else {
                breaks.abort();
                return None;
            };
            Some((item, (incoming, breaks)))
        },
    ))
}

impl Peer for Link {
    fn call(&self, request: Request) -> BoxFuture<Result<Response, PeerError>> {
        macro_rules! unary {
            ($name:ident, $request:ident, $may_duplicate:literal) => {
                self.unary($request, $may_duplicate, |local, request| {
                    local.call(Request::$name(request))
                })
            };
        }
        macro_rules! open {
            ($name:ident, $method:ident, $requests:ident) => {
                self.open($requests, |local, requests| local.$method(requests).boxed())
                    .map_ok(Response::$name)
                    .boxed()
            };
        }
        match request {
            Request::Hello(request) => {
                let (link, hello) = (self.clone(), |local: Arc<dyn Peer>, request| {
                    local.call(Request::Hello(request))
                });
                Box::pin(async move {
                    link.unary_on(link.reach().await?, request, true, hello)
                        .await
                })
            }
            Request::Vote(request) => unary!(Vote, request, true),
            Request::TransferLeader(request) => unary!(TransferLeader, request, false),
            Request::ReadIndex(request) => unary!(ReadIndex, request, true),
            Request::Term(request) => unary!(Term, request, true),
            Request::Hash(request) => unary!(Hash, request, true),
            Request::Health(request) => unary!(Health, request, true),
            Request::Leases(request) => unary!(Leases, request, true),
            Request::Append(requests) => {
                self.network.count_stream(self.from, self.to);
                open!(Append, append, requests)
            }
            Request::Forward(requests) => open!(Forward, forward, requests),
            Request::Snapshot(requests) => open!(Snapshot, snapshot, requests),
        }
    }
}
