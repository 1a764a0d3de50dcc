//! One connection: requests come in, run concurrently, and their replies leave in order.

mod introspection;
mod session;

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::commands::{Action, Command, ScriptCache};
use crate::resp::{Parser, Protocol, ProtocolError, Reply};
use crate::store::Store;
use session::Session;
use views::clock::Stopwatch;

/// What all connections share.
#[derive(Debug)]
pub(crate) struct Front {
    pub(crate) store: Arc<Store>,
    /// Only hashes are compared, so the time of a comparison tells nothing.
    token_hash: Vec<u8>,
    scripts: Mutex<ScriptCache>,
}

/// A reply, its protocol, and the bytes of its request.
type Answered = (Reply, Protocol, usize);

struct Connection {
    session: Session,
    parser: Parser,
    input: BytesMut,
    output: BytesMut,
    pending: FuturesOrdered<BoxFuture<'static, Answered>>,
    pending_bytes: usize,
    /// A request that waits until nothing is pending.
    held: Option<Vec<Bytes>>,
    /// The pending request must end before the next one begins.
    is_alone: bool,
    /// No further request is begun.
    is_closing: bool,
    /// Runs while the client owes its token or the rest of a request.
    awaited: Option<Stopwatch>,
}

impl Front {
    pub(crate) fn new(store: Store, token: &str) -> Self {
        Self {
            store: Arc::new(store),
            token_hash: session::hash(token.as_bytes()),
            scripts: Mutex::default(),
        }
    }

    /// Serves until the client hangs up, or the requests that have begun before `stop` are
    /// answered.
    pub(crate) async fn serve(
        self: Arc<Self>,
        stream: impl AsyncRead + AsyncWrite,
        stop: impl Future<Output = ()>,
    ) {
        let mut connection = Connection {
            session: Session::new(self),
            parser: Parser::default(),
            input: BytesMut::new(),
            output: BytesMut::new(),
            pending: FuturesOrdered::new(),
            pending_bytes: 0,
            held: None,
            is_alone: false,
            is_closing: false,
            awaited: None,
        };
        // Its failure concerns only its client, which knows of it.
        connection.run(stream, stop).await.ok();
    }
}

impl Connection {
    /// Reading goes on while replies wait, because some clients send a whole pipeline before they
    /// read anything.
    async fn run(
        &mut self,
        stream: impl AsyncRead + AsyncWrite,
        stop: impl Future<Output = ()>,
    ) -> std::io::Result<()> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let mut stop = pin!(stop);
        let mut needs_flush = false;
        loop {
            self.begin_requests();
            needs_flush |= !self.output.is_empty();
            if self.is_closing && self.pending.is_empty() && !needs_flush {
                return writer.shutdown().await;
            }
            let reads = self.has_room();
            let time_left = self
                .awaited
                .filter(|_| reads)
                .map(|since| PATIENCE.saturating_sub(since.elapsed()));
            self.input.reserve(READ_SIZE);
            let output = &mut self.output;
            let write = async {
                if !output.is_empty() && writer.write_buf(output).await? == 0 {
                    return Err(std::io::ErrorKind::WriteZero.into());
                }
                if output.is_empty() {
                    writer.flush().await
                } else {
                    Ok(())
                }
            };
            tokio::select! {
                biased;
                written = tokio::time::timeout(PATIENCE, write), if needs_flush => {
                    written??;
                    needs_flush = false;
                    // A buffer that has held a large reply is not kept.
                    if self.output.is_empty() && self.output.try_reclaim(KEPT_BUFFER) {
                        self.output = BytesMut::new();
                    }
                }
                Some(answer) = self.pending.next() => self.collect_replies(answer),
                () = &mut stop, if !self.is_closing => self.is_closing = true,
                () = tokio::time::sleep(time_left.unwrap_or_default()), if time_left.is_some() => {
                    self.refuse(TOO_SLOW);
                }
                read = reader.read_buf(&mut self.input), if reads => self.is_closing = read? == 0,
            }
        }
    }

    fn has_room(&self) -> bool {
        let is_busy = self.pending.len() >= MAX_PENDING || self.pending_bytes >= MAX_PENDING_BYTES;
        let room = if self.session.is_authenticated() {
            MAX_OUTPUT
        } else {
            READ_SIZE
        };
        !(is_busy || self.is_closing || self.is_alone || self.held.is_some())
            && self.output.len() < room
    }

    fn begin_requests(&mut self) {
        if self.pending.is_empty() {
            self.is_alone = false;
            if let Some(words) = self.held.take().filter(|_| !self.is_closing) {
                self.begin(words);
            }
        }
        while self.has_room() {
            match self.parser.next(&mut self.input, self.session.limits()) {
                Ok(Some(words)) => {
                    self.awaited.take_if(|_| self.session.is_authenticated());
                    self.begin(words);
                }
                Ok(None) => {
                    let is_owed = !self.input.is_empty()
                        || self.parser.is_within_request()
                        || !self.session.is_authenticated();
                    self.awaited = is_owed.then(|| self.awaited.unwrap_or_else(Stopwatch::start));
                    if self.input.is_empty() && self.input.try_reclaim(KEPT_BUFFER) {
                        self.input = BytesMut::new();
                    }
                    return;
                }
                Err(error) => self.refuse(error),
            }
        }
    }

    fn begin(&mut self, words: Vec<Bytes>) {
        let command = Command::of(&words);
        if let Ok(Command {
            action: Action::Database,
            ..
        }) = command
        {
            if !self.pending.is_empty() {
                self.held = Some(words);
                return;
            }
            self.is_alone = true;
        }
        self.is_closing = command.as_ref().is_ok_and(|command| command.name == "QUIT");
        let bytes = words
            .iter()
            .map(|word| word.len() + size_of::<Bytes>())
            .sum();
        let reply = self.session.handle(command, &words);
        let protocol = self.session.protocol();
        self.pending_bytes += bytes;
        self.pending
            .push_back(reply.map(move |reply| (reply, protocol, bytes)).boxed());
    }

    /// Also takes the replies that are ready behind the first, so that they leave in one write.
    fn collect_replies(&mut self, first: Answered) {
        let mut next = Some(first);
        while let Some((reply, protocol, bytes)) = next {
            self.session.metrics().count_reply(&reply);
            reply.encode(protocol, &mut self.output);
            self.pending_bytes -= bytes;
            next = self.pending.next().now_or_never().flatten();
        }
    }

    fn refuse(&mut self, ProtocolError(why): ProtocolError) {
        let reply = Reply::error(format_args!("Protocol error: {why}"));
        self.pending
            .push_back(std::future::ready((reply, Protocol::Resp2, 0)).boxed());
        self.is_closing = true;
    }
}

/// How long a client may take for its token or a request, or not read.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
const TOO_SLOW: ProtocolError =
    ProtocolError("a command, or AUTH, did not arrive within 30 seconds");
const READ_SIZE: usize = 4 << 10;
const KEPT_BUFFER: usize = 256 << 10;
/// Beyond these, the connection is not read.
const MAX_PENDING: usize = 128;
const MAX_PENDING_BYTES: usize = 16 << 20;
const MAX_OUTPUT: usize = 64 << 20;
