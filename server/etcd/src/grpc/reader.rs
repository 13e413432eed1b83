//! Decodes the messages of a request stream as they arrive.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, BytesMut};
use prost::Message;

use super::codec::{InboundBody, PREFIX_LEN};
use super::metrics::MethodMetrics;
use super::{Status, status};

/// Reads messages from a request body until the client closes its side of the stream.
pub(crate) struct MessageReader<B> {
    /// `None` once the client has closed its side of the stream.
    inbound: Option<B>,
    buffer: BytesMut,
    limit: usize,
    method: MethodMetrics,
}

impl<B> MessageReader<B>
where
    B: InboundBody,
{
    /// Creates a reader for messages of at most `limit` bytes.
    pub(crate) fn new(inbound: B, limit: usize, method: MethodMetrics) -> Self {
        Self {
            inbound: Some(inbound),
            buffer: BytesMut::new(),
            limit,
            method,
        }
    }

    /// Polls for the next message. Returns `None` at the end of the stream.
    pub(crate) fn poll_next<M: Message + Default>(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<M>, Status>> {
        loop {
            if let Some(message) = self.take()? {
                return Poll::Ready(Ok(Some(message)));
            }
            let Some(inbound) = &mut self.inbound else {
                return Poll::Ready(Ok(None));
            };
            match Pin::new(inbound).poll_frame(context) {
                Poll::Pending => {
                    // Most streams are idle for a long time between messages, so free the buffer.
                    if self.buffer.is_empty() {
                        self.buffer = BytesMut::new();
                    }
                    return Poll::Pending;
                }
                Poll::Ready(Some(Ok(frame))) => {
                    if let Ok(data) = frame.into_data() {
                        self.buffer.extend_from_slice(&data);
                    }
                }
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Err(error.into())),
                Poll::Ready(None) => self.inbound = None,
            }
        }
    }

    /// Decodes the next message if it has arrived completely.
    fn take<M: Message + Default>(&mut self) -> Result<Option<M>, Status> {
        let Some(&[is_compressed, ref length @ ..]) = self.buffer.first_chunk::<PREFIX_LEN>()
        else {
            return Ok(None);
        };
        if is_compressed != 0 {
            return Err(status::COMPRESSED);
        }
        let length = u32::from_be_bytes(*length) as usize;
        if length > self.limit {
            return Err(status::request_message_too_large(length, self.limit));
        }
        if self.buffer.len() < PREFIX_LEN + length {
            return Ok(None);
        }
        self.method.received(length);
        self.buffer.advance(PREFIX_LEN);
        let message = self.buffer.split_to(length).freeze();
        M::decode(message).map(Some).map_err(|_| status::MALFORMED)
    }
}
