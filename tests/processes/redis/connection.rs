//! A client that shows the exact type of each reply, which libraries hide.

use std::net::SocketAddr;

use anyhow::{bail, ensure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

pub(crate) struct Connection(BufReader<TcpStream>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reply {
    /// With its mark: a status, an error, an integer, or one of the forms of nil.
    Line(String),
    Bulk(String),
    /// An array, a set or a map, by its mark.
    Many(char, Vec<Self>),
}

impl Connection {
    pub(crate) async fn open(address: SocketAddr) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::new(stream)))
    }

    pub(crate) async fn with_token(address: SocketAddr) -> anyhow::Result<Self> {
        let mut connection = Self::open(address).await?;
        connection
            .expect(&format!("AUTH {}", super::TOKEN), "+OK")
            .await?;
        Ok(connection)
    }

    pub(crate) async fn write(&mut self, bytes: impl AsRef<[u8]>) -> anyhow::Result<()> {
        Ok(self.0.write_all(bytes.as_ref()).await?)
    }

    pub(crate) async fn send(&mut self, words: &[impl AsRef<str>]) -> anyhow::Result<()> {
        let bulk = |word: &str| format!("${}\r\n{word}\r\n", word.len());
        let body: String = words.iter().map(|word| bulk(word.as_ref())).collect();
        self.write(format!("*{}\r\n{body}", words.len())).await
    }

    pub(crate) async fn call(&mut self, words: &[&str]) -> anyhow::Result<Reply> {
        self.send(words).await?;
        self.receive().await
    }

    /// Sends the words of a line, and returns the [text](Reply::text) of the reply.
    pub(crate) async fn ask(&mut self, line: &str) -> anyhow::Result<String> {
        Ok(self.call(&Vec::from_iter(line.split(' '))).await?.text())
    }

    /// An expected error is only the beginning of its text.
    pub(crate) async fn expect(&mut self, line: &str, expected: &str) -> anyhow::Result<()> {
        let text = self.ask(line).await?;
        let is_expected_error = expected.starts_with('-') && text.starts_with(expected);
        ensure!(
            text == expected || is_expected_error,
            "{line:.100}: {text:.300}"
        );
        Ok(())
    }

    pub(crate) async fn receive(&mut self) -> anyhow::Result<Reply> {
        let mut line = String::new();
        self.0.read_line(&mut line).await?;
        let Some(line) = line.strip_suffix("\r\n") else {
            bail!("the connection has ended");
        };
        Ok(
            match (char::from(line.as_bytes()[0]), line[1..].parse::<usize>()) {
                ('$' | '=', Ok(length)) => {
                    let mut bytes = vec![0; length + 2];
                    self.0.read_exact(&mut bytes).await?;
                    Reply::Bulk(String::from_utf8_lossy(&bytes[..length]).into_owned())
                }
                (mark @ ('*' | '~' | '%'), Ok(count)) => {
                    let mut all = Vec::new();
                    for _ in 0..count * if mark == '%' { 2 } else { 1 } {
                        all.push(Box::pin(self.receive()).await?);
                    }
                    Reply::Many(mark, all)
                }
                _ => Reply::Line(line.to_owned()),
            },
        )
    }
}

impl Reply {
    /// Returns text such as `+OK`, `:1`, `nil`, `tea` or `[tea :1]`.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Line(line) if line == "$-1" || line == "_" => "nil".to_owned(),
            Self::Line(text) | Self::Bulk(text) => text.clone(),
            Self::Many(_, all) => {
                format!("[{}]", Vec::from_iter(all.iter().map(Self::text)).join(" "))
            }
        }
    }
}
