//! The state of a connection, and the commands that use or change it.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use futures_util::FutureExt;

use super::info::info;
use super::pipeline::Asked;
use super::request::{Request, Step};
use super::transaction::{Transaction, Watched};
use super::{Front, database, introspection};
use crate::commands::{Action, Call, Command, Outcome, Plan, Script, ScriptCache, upper_case};
use crate::entry::{Entry, integer};
use crate::log::ClientInfo;
use crate::mutex::lock;
use crate::resp::{Limits, Protocol, Reply};
use crate::settings::DATABASES;
use listener::Account;

pub(super) struct Session {
    front: Arc<Front>,
    account: Account,
    client: ClientInfo,
    protocol: Protocol,
    is_authenticated: bool,
    database: u8,
    transaction: Option<Transaction>,
    watched: Watched,
}

impl Session {
    pub(super) fn new(front: Arc<Front>, account: Account) -> Self {
        Self {
            front,
            client: ClientInfo::new(account.peer()),
            account,
            protocol: Protocol::Resp2,
            is_authenticated: false,
            database: 0,
            transaction: None,
            watched: Watched::Nothing,
        }
    }

    pub(super) fn protocol(&self) -> Protocol {
        self.protocol
    }

    pub(super) fn is_authenticated(&self) -> bool {
        self.is_authenticated
    }

    pub(super) fn limits(&self) -> Limits {
        if self.is_authenticated {
            Limits::AFTER_AUTH
        } else {
            Limits::BEFORE_AUTH
        }
    }

    /// Counts a command that is answered, and logs its refusal.
    pub(super) fn note_reply(&self, asked: &Asked, reply: &Reply) {
        self.front
            .store
            .metrics
            .count(asked.command, asked.since.elapsed(), reply);
        self.front.log.refusals_in(reply, &self.client);
    }

    /// Returns about how much memory its transaction and its watch take.
    pub(super) fn size(&self) -> usize {
        self.transaction.as_ref().map_or(0, Transaction::memory) + self.watched.memory()
    }

    /// Returns what has to be done for a request.
    pub(super) fn handle(&mut self, command: Result<&Command, Reply>, words: &[Bytes]) -> Request {
        command
            .and_then(|command| self.dispatch(command, words))
            .unwrap_or_else(|refusal| {
                if let Some(transaction) = &mut self.transaction {
                    transaction.note_refusal();
                }
                Request::answered(refusal)
            })
    }

    fn dispatch(&mut self, command: &Command, words: &[Bytes]) -> Result<Request, Reply> {
        let arguments = &words[1..];
        let reply = match command.name {
            "QUIT" => Reply::OK,
            "AUTH" | "HELLO" if self.transaction.is_some() => return Err(not_in_multi(command)),
            "AUTH" => self.authenticate(arguments)?,
            "HELLO" => self.hello(arguments)?,
            _ if !self.is_authenticated => return Err(Reply::Error(NO_AUTH.to_owned())),
            "MULTI" if self.transaction.is_some() => {
                return Err(Reply::error("MULTI calls can not be nested"));
            }
            "MULTI" => {
                self.transaction = Some(Transaction::default());
                Reply::OK
            }
            "DISCARD" => self.end_transaction(command).map(|_| Reply::OK)?,
            "EXEC" => {
                let (transaction, watched) = self.end_transaction(command)?;
                return transaction.exec(self.database, &watched);
            }
            _ if self.transaction.is_some() => self.queue(command, words)?,
            "WATCH" => return self.watched.add(self.database, arguments),
            "UNWATCH" => {
                self.watched = Watched::Nothing;
                Reply::OK
            }
            "SELECT" => {
                let number = u8::try_from(integer(&arguments[0])?)
                    .ok()
                    .filter(|&number| number < DATABASES);
                self.database = number.ok_or_else(|| Reply::error("DB index is out of range"))?;
                Reply::OK
            }
            "SCRIPT" => self.script_command(arguments)?,
            "INFO" => {
                let (front, names) = (Arc::clone(&self.front), arguments.to_vec());
                let work = async move {
                    front.store.update_key_counts().await;
                    info(&front, &names)
                };
                return Ok(Request::alone(work.boxed()));
            }
            "EVAL" | "EVALSHA" if arguments[1] == "0" => {
                return self.eval_without_key(command, arguments);
            }
            _ if matches!(command.action, Action::Database) => {
                let work = database::run(
                    Arc::clone(&self.front.store),
                    self.database,
                    command.name,
                    arguments.to_vec(),
                    self.account.hold(0),
                );
                let work = work.map(|outcome| outcome.unwrap_or_else(|error| error));
                return Ok(Request::alone(work.boxed()));
            }
            _ => {
                let plan = self.plan(command, words);
                return Ok(self.watched.request(self.database, plan));
            }
        };
        Ok(Request::answered(reply))
    }

    /// Returns the work on keys, or the reply of a command that needs none.
    fn plan(&mut self, command: &Command, words: &[Bytes]) -> Step {
        let plan = match command.plan(words) {
            Some(plan) => plan?,
            None if command.name.starts_with("EVAL") => self.plan_script(command, words)?,
            None if command.name == "CLIENT" => {
                return Err(introspection::client(&words[1..], &mut self.client));
            }
            None if command.name == "INFO" => return Err(info(&self.front, &words[1..])),
            None => return Err(introspection::answer(command, &words[1..])),
        };
        let (log, settings) = (&self.front.log, &self.front.store.settings);
        let is_weak_lock = |call: &Call| call.looks_like_lock() && !settings.is_strong(&call.key);
        if !log.has_warned_of_lock() && plan.calls.iter().any(is_weak_lock) {
            log.warn_of_lock(&self.client);
        }
        Ok(plan)
    }

    fn plan_script(&self, command: &Command, words: &[Bytes]) -> Result<Plan, Reply> {
        let keys = integer(&words[2])?;
        if !usize::try_from(keys).is_ok_and(|keys| keys <= words.len() - 3) {
            return Err(Reply::error(
                "Number of keys can't be negative, or greater than number of args",
            ));
        }
        match (keys, words.get(3)) {
            (1, Some(key)) => Ok(Plan::of_script(
                self.script(command, &words[1])?,
                key.clone(),
                words[4..].to_vec(),
            )),
            _ => Err(Reply::unsupported(
                "a script takes one key, because keys are on different nodes",
            )),
        }
    }

    fn queue(&mut self, command: &Command, words: &[Bytes]) -> Outcome {
        let step = match command.name {
            _ if matches!(command.action, Action::Database) => Err(not_in_multi(command)),
            "SELECT" | "SCRIPT" => Err(not_in_multi(command)),
            "WATCH" => return Err(Reply::error("WATCH inside MULTI is not allowed")),
            "UNWATCH" => Err(Reply::OK),
            _ => self.plan(command, words),
        };
        self.transaction.get_or_insert_default().queue(step, words)
    }

    fn end_transaction(&mut self, command: &Command) -> Result<(Transaction, Watched), Reply> {
        let without = || Reply::error(format_args!("{} without MULTI", command.name));
        let transaction = self.transaction.take().ok_or_else(without)?;
        Ok((transaction, std::mem::take(&mut self.watched)))
    }

    fn authenticate(&mut self, words: &[Bytes]) -> Outcome {
        let token = match words {
            [token] => Some(token),
            [user, token] => (user == "default").then_some(token),
            _ => return Err(Reply::syntax_error()),
        };
        if token.is_none_or(|token| hash(token) != self.front.token_hash) {
            return Err(Reply::Error(
                "WRONGPASS the password is the front's token, and the user is `default`".to_owned(),
            ));
        }
        self.is_authenticated = true;
        Ok(Reply::OK)
    }

    fn hello(&mut self, words: &[Bytes]) -> Outcome {
        let protocol = match words.first().map(|version| integer(version)).transpose()? {
            None => self.protocol,
            Some(2) => Protocol::Resp2,
            Some(3) => Protocol::Resp3,
            Some(_) => {
                return Err(Reply::Error(
                    "NOPROTO unsupported protocol version".to_owned(),
                ));
            }
        };
        let mut options = words.get(1..).unwrap_or_default();
        while let [option, rest @ ..] = options {
            options = match (&*upper_case(option), rest) {
                ("AUTH", [_, _, after @ ..]) => self.authenticate(&rest[..2]).map(|_| after)?,
                ("SETNAME", [name, after @ ..]) => {
                    self.client.set("NAME", name);
                    after
                }
                _ => return Err(Reply::syntax_error()),
            };
        }
        if !self.is_authenticated {
            return Err(Reply::Error(NO_AUTH.to_owned()));
        }
        self.protocol = protocol;
        Ok(introspection::hello(protocol))
    }

    fn script_command(&self, words: &[Bytes]) -> Outcome {
        self.check_scripts()?;
        let mut scripts = lock(&self.front.scripts);
        match (&*upper_case(&words[0]), &words[1..]) {
            ("LOAD", [source]) => Ok(Reply::text(scripts.load(source)?.0)),
            ("EXISTS", hashes @ [_, ..]) => Ok(Reply::Array(
                hashes
                    .iter()
                    .map(|hash| scripts.find(hash).is_some().into())
                    .collect(),
            )),
            ("FLUSH", [] | [_]) => {
                *scripts = ScriptCache::default();
                Ok(Reply::OK)
            }
            _ => Err(Reply::unsupported(
                "unknown subcommand: SCRIPT has only LOAD, EXISTS and FLUSH",
            )),
        }
    }

    fn eval_without_key(&self, command: &Command, words: &[Bytes]) -> Result<Request, Reply> {
        let script = self.script(command, &words[0])?;
        let arguments = words[2..].to_vec();
        let store = Arc::clone(&self.front.store);
        let run = move || script.run(None, &arguments, &mut Entry::default());
        let work = async move { store.compute(run).await.unwrap_or_else(|error| error) };
        Ok(Request::alone(work.boxed()))
    }

    fn script(&self, command: &Command, word: &[u8]) -> Result<Script, Reply> {
        self.check_scripts()?;
        let mut scripts = lock(&self.front.scripts);
        if command.name == "EVAL" {
            return Ok(scripts.load(word)?.1);
        }
        scripts
            .find(word)
            .ok_or_else(|| Reply::Error("NOSCRIPT No matching script. Please use EVAL.".to_owned()))
    }

    fn check_scripts(&self) -> Result<(), Reply> {
        let refusal =
            || Reply::unsupported("this front runs no scripts: start it without --no-scripts");
        self.front
            .store
            .settings
            .runs_scripts
            .then_some(())
            .ok_or_else(refusal)
    }
}

pub(super) fn hash(token: &[u8]) -> Vec<u8> {
    digest(&SHA256, token).as_ref().to_vec()
}

fn not_in_multi(command: &Command) -> Reply {
    Reply::unsupported(format_args!(
        "{} is not allowed inside a MULTI",
        command.name
    ))
}

const NO_AUTH: &str = "NOAUTH Authentication required: put the front's token into the URL, as in \
                       redis://:TOKEN@host";
