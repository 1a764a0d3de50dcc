//! One connection: bytes come in, and replies leave.
//!
//! Input is read only as fast as it is carried out, and no work begins while many replies wait for
//! the client. But some clients send a whole pipeline before they read anything. So while a client
//! takes no replies, its input is read ahead, as far as the budget of memory allows.
//!
//! A command that has begun is completed even if its client disconnects. After SIGTERM, the front
//! answers the commands that it has begun, and discards the rest.

mod database;
mod info;
mod introspection;
mod login;
mod pipeline;
mod promises;
mod request;
mod session;
mod transaction;

use std::io;
use std::pin::pin;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use crate::commands::{Command, ScriptCache};
use crate::log::Log;
use crate::resp::{Parser, Protocol, ProtocolError, Reply};
use crate::store::Store;
use listener::{Account, Credentials, Held, Readiness, Stream, linger};
use pipeline::Pipeline;
use request::Request;
use session::Session;
use views::clock::Stopwatch;

/// The state that all connections share.
#[derive(Debug)]
pub(crate) struct Front {
    pub(crate) store: Arc<Store>,
    pub(crate) readiness: Readiness,
    started: Stopwatch,
    credentials: Credentials,
    scripts: Mutex<ScriptCache>,
    log: Log,
    /// The number of connections with work in flight at the store.
    busy_connections: AtomicUsize,
}

struct Connection {
    session: Session,
    parser: Parser,
    pipeline: Pipeline,
    input: BytesMut,
    output: BytesMut,
    memory: Held,
    /// The client has closed its side. Requests already received are still carried out.
    has_ended: bool,
    /// No further request is begun.
    is_closing: bool,
    /// Runs while the front waits for the client to authenticate or to complete a request.
    awaited: Option<Stopwatch>,
    /// Runs while the client neither takes replies nor sends anything.
    stalled: Option<Stopwatch>,
}

impl Front {
    pub(crate) fn new(store: Store, readiness: Readiness, credentials: Credentials) -> Self {
        Self {
            store: Arc::new(store),
            readiness,
            started: Stopwatch::start(),
            credentials,
            scripts: Mutex::default(),
            log: Log::new(),
            busy_connections: AtomicUsize::new(0),
        }
    }

    /// Serves until the client hangs up, or the requests that have begun before `stop` are
    /// answered.
    pub(crate) async fn serve(
        self: Arc<Self>,
        listener::Connection {
            mut stream,
            account,
        }: listener::Connection,
        stop: impl Future<Output = ()>,
    ) {
        self.store.metrics.connections.inc();
        let mut connection = Connection {
            session: Session::new(Arc::clone(&self), account.clone()),
            parser: Parser::default(),
            pipeline: Pipeline::new(Arc::clone(&self)),
            input: BytesMut::new(),
            output: BytesMut::new(),
            memory: account.hold(0),
            has_ended: false,
            is_closing: false,
            awaited: None,
            stalled: None,
        };
        // An I/O error affects only this client, which sees the error too, so it is not logged.
        let has_ended_well = connection.run(&mut *stream, &account, stop).await.is_ok();
        let (mut pipeline, _memory) = connection.close();
        self.store.metrics.connections.dec();
        if has_ended_well {
            linger(&mut stream).await;
        }
        drop(stream);
        pipeline.finish().await;
    }
}

impl Connection {
    async fn run(
        &mut self,
        stream: &mut dyn Stream,
        account: &Account,
        stop: impl Future<Output = ()>,
    ) -> io::Result<()> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let mut stop = pin!(stop);
        let mut evicted = pin!(account.evicted());
        let mut needs_flush = false;
        loop {
            self.collect_replies();
            let needs_input = self.begin_requests();
            self.collect_replies();
            self.count_memory();
            needs_flush |= !self.output.is_empty();
            if self.is_closing && self.pipeline.is_empty() && !needs_flush {
                return Ok(());
            } else if self.stalled.is_some_and(|since| since.elapsed() > PATIENCE) {
                return Err(io::ErrorKind::TimedOut.into());
            }
            let reads_ahead = self.stalled.is_some() && self.session.is_authenticated();
            let reads = !self.has_ended && (needs_input || reads_ahead);
            let awaited = self.awaited.filter(|_| needs_input);
            let time_left = awaited.map(|since| PATIENCE.saturating_sub(since.elapsed()));
            self.input.reserve(READ_SIZE);
            tokio::select! {
                biased;
                () = &mut evicted => return Err(io::ErrorKind::OutOfMemory.into()),
                () = &mut stop, if !self.is_closing => self.is_closing = true,
                () = self.session.lapses(), if !self.is_closing => self.is_closing = true,
                written = timeout(STALL, write(&mut writer, &mut self.output)), if needs_flush => {
                    needs_flush = written.ok().transpose()?.is_none();
                    let since = self.stalled.unwrap_or_else(Stopwatch::start);
                    self.stalled = needs_flush.then_some(since);
                }
                Some(()) = self.pipeline.wait() => {}
                read = reader.read_buf(&mut self.input), if reads => {
                    self.has_ended = read? == 0;
                    if !self.is_closing {
                        self.stalled = self.stalled.map(|_| Stopwatch::start());
                    }
                }
                () = sleep(time_left.unwrap_or_default()), if time_left.is_some() => {
                    self.refuse(TOO_SLOW);
                }
            }
        }
    }

    /// Parses and starts requests. Returns whether parsing stopped for lack of input.
    fn begin_requests(&mut self) -> bool {
        if self.is_closing {
            self.input.clear();
        }
        let room = match self.session.is_authenticated() {
            true => MAX_OUTPUT,
            false => READ_SIZE,
        };
        while self.output.len() < room {
            self.pipeline.start();
            if self.is_closing || !self.pipeline.has_room() {
                break;
            }
            match self.parser.next(&mut self.input, self.session.limits()) {
                Ok(Some(words)) => {
                    self.awaited.take_if(|_| self.session.is_authenticated());
                    let command = Command::of(&words);
                    let name = command.as_ref().map_or(UNKNOWN, |command| command.name);
                    self.is_closing = name == "QUIT";
                    let request = self.session.handle(command, &words);
                    self.pipeline.push(request, name, self.session.protocol());
                }
                Ok(None) if self.has_ended => self.is_closing = true,
                Ok(None) => {
                    let is_owed = !self.input.is_empty()
                        || self.parser.is_within_request()
                        || !self.session.is_authenticated();
                    self.awaited = is_owed.then(|| self.awaited.unwrap_or_else(Stopwatch::start));
                    return true;
                }
                Err(error) => self.refuse(error),
            }
        }
        // Time in which the front does not read must not count against the client's timeout.
        self.awaited.take_if(|_| self.session.is_authenticated());
        false
    }

    fn collect_replies(&mut self) {
        while let Some((reply, asked)) = self.pipeline.pop() {
            self.session.note_reply(&asked, &reply);
            reply.encode(asked.protocol, &mut self.output);
        }
    }

    fn count_memory(&mut self) {
        for buffer in [&mut self.input, &mut self.output] {
            // A buffer that has held a large request or reply is not kept.
            if buffer.is_empty() && buffer.try_reclaim(KEPT_BUFFER) {
                *buffer = BytesMut::new();
            }
        }
        let buffers = self.input.len() + self.output.len();
        let requests = self.parser.size() + self.session.size() + self.pipeline.size();
        self.memory.resize(buffers + requests);
    }

    fn refuse(&mut self, error: ProtocolError) {
        let message = format!("Protocol error: {}", error.0);
        let reply = match error.is_limit() && self.session.is_authenticated() {
            true => Reply::limit(message),
            false => Reply::error(message),
        };
        self.pipeline
            .push(Request::answered(reply), UNKNOWN, Protocol::Resp2);
        self.is_closing = true;
    }

    /// Frees everything except the requests that have begun.
    fn close(mut self) -> (Pipeline, Held) {
        self.memory.resize(self.pipeline.size());
        (self.pipeline, self.memory)
    }
}

/// Writes some of the output, and flushes after the last of it.
async fn write(writer: &mut (impl AsyncWrite + Unpin), output: &mut BytesMut) -> io::Result<()> {
    if !output.is_empty() && writer.write_buf(output).await? == 0 {
        return Err(io::ErrorKind::WriteZero.into());
    }
    if output.is_empty() {
        writer.flush().await?;
    }
    Ok(())
}

pub(crate) const MAX_CONNECTIONS: usize = 10_000;
/// The name under which unknown commands are counted.
const UNKNOWN: &str = "unknown";
/// How long a client may take to authenticate, to complete a request, or to read pending replies.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// A client that reads no replies for this long may be blocked on sending, so the front reads
/// ahead.
const STALL: Duration = Duration::from_millis(100);
const TOO_SLOW: ProtocolError =
    ProtocolError("a command, or AUTH, did not arrive within 30 seconds");
const READ_SIZE: usize = 4 << 10;
const KEPT_BUFFER: usize = 64 << 10;
/// No new work begins while this many bytes of replies wait for the client.
const MAX_OUTPUT: usize = 1 << 20;
