//! The state of a connection, and the commands that use or change it.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;

use super::info::info;
use super::login::{self, check, user_of};
use super::pipeline::Asked;
use super::request::{Request, Step};
use super::transaction::{Transaction, Watched};
use super::{Front, database, introspection, promises};
use crate::commands::{Action, Command, Outcome, Plan, Script, ScriptCache, Writes, upper_case};
use crate::entry::{Entry, integer};
use crate::log::ClientInfo;
use crate::mutex::lock;
use crate::resp::{Limits, Protocol, Reply};
use listener::{Access, Account, DATABASES, Login, User};

pub(super) struct Session {
    front: Arc<Front>,
    account: Account,
    client: ClientInfo,
    protocol: Protocol,
    login: Option<Login>,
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
            login: None,
            database: 0,
            transaction: None,
            watched: Watched::Nothing,
        }
    }

    pub(super) fn protocol(&self) -> Protocol {
        self.protocol
    }

    pub(super) fn is_authenticated(&self) -> bool {
        self.login.is_some()
    }

    /// Completes when the connection's password is removed from the users file.
    pub(super) async fn lapses(&mut self) {
        match &mut self.login {
            Some(login) => login.lapses(|_| true).await,
            None => std::future::pending().await,
        }
        tracing::info!(
            "the password of {} was removed, so its connection ends",
            self.client
        );
    }

    pub(super) fn limits(&self) -> Limits {
        if self.is_authenticated() {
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

    /// Estimates the memory of the open transaction and the WATCH.
    pub(super) fn size(&self) -> usize {
        self.transaction.as_ref().map_or(0, Transaction::memory) + self.watched.memory()
    }

    /// Turns a command into the work that answers it.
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
        match command.name {
            "QUIT" => Ok(Request::answered(Reply::OK)),
            "AUTH" | "HELLO" if self.transaction.is_some() => Err(not_in_multi(command)),
            "AUTH" if self.log_in(login::claim(arguments)?) => Ok(Request::answered(Reply::OK)),
            "AUTH" => Ok(login::wrong_password()),
            "HELLO" => self.hello(arguments),
            _ => self.dispatch_for(&user_of(self.login.as_ref())?, command, words),
        }
    }

    fn dispatch_for(
        &mut self,
        user: &Arc<User>,
        command: &Command,
        words: &[Bytes],
    ) -> Result<Request, Reply> {
        let arguments = &words[1..];
        let reply = match command.name {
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
                return transaction.exec(&self.front.store, self.database, &watched);
            }
            _ if self.transaction.is_some() => self.queue(user, command, words)?,
            "WATCH" => {
                check(user, self.database, Access::Read)?;
                return self.watched.add(self.database, arguments);
            }
            "UNWATCH" => {
                self.watched = Watched::Nothing;
                Reply::OK
            }
            "SELECT" => {
                let number = u8::try_from(integer(&arguments[0])?)
                    .ok()
                    .filter(|&number| number < DATABASES);
                let number = number.ok_or_else(|| Reply::error("DB index is out of range"))?;
                // Every connection begins in database 0, and some libraries select it anyway.
                if number != 0 {
                    check(user, number, Access::Read)?;
                }
                self.database = number;
                Reply::OK
            }
            "SCRIPT" => self.script_command(user, arguments)?,
            "INFO" => {
                let (front, names) = (Arc::clone(&self.front), arguments.to_vec());
                let user = Arc::clone(user);
                let work = async move {
                    front.store.update_key_counts().await;
                    info(&front, &user, &names)
                };
                return Ok(Request::alone(work.boxed()));
            }
            "EVAL" | "EVALSHA" if arguments[1] == "0" => {
                return self.eval_without_key(command, arguments);
            }
            _ if matches!(command.action, Action::Database) => {
                let access = match command.name {
                    "FLUSHDB" => Access::Flush,
                    "RENAME" => Access::Write,
                    _ => Access::Read,
                };
                check(user, self.database, access)?;
                if access == Access::Flush {
                    tracing::warn!("{} flushes database {}", self.client, self.database);
                }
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
                let plan = self.plan(user, command, words);
                return Ok(self.watched.request(self.database, plan));
            }
        };
        Ok(Request::answered(reply))
    }

    /// Returns the work on keys, or the reply of a command that needs none.
    fn plan(&mut self, user: &User, command: &Command, words: &[Bytes]) -> Step {
        let plan = match command.plan(words) {
            Some(plan) => plan?,
            None if command.name.starts_with("EVAL") => self.plan_script(command, words)?,
            None if command.name == "CLIENT" => {
                return Err(introspection::client(&words[1..], &mut self.client));
            }
            None if command.name == "INFO" => return Err(info(&self.front, user, &words[1..])),
            None => return Err(introspection::answer(command, &words[1..])),
        };
        let only_reads = plan.calls.iter().all(|call| call.writes == Writes::Never);
        check(
            user,
            self.database,
            if only_reads {
                Access::Read
            } else {
                Access::Write
            },
        )?;
        for call in &plan.calls {
            promises::check_lock(&self.front, &self.client, command, call)?;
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

    fn queue(&mut self, user: &User, command: &Command, words: &[Bytes]) -> Outcome {
        let step = match command.name {
            _ if matches!(command.action, Action::Database) => Err(not_in_multi(command)),
            "SELECT" | "SCRIPT" => Err(not_in_multi(command)),
            "WATCH" => return Err(Reply::error("WATCH inside MULTI is not allowed")),
            "UNWATCH" => Err(Reply::OK),
            _ => self.plan(user, command, words),
        };
        self.transaction.get_or_insert_default().queue(step, words)
    }

    fn end_transaction(&mut self, command: &Command) -> Result<(Transaction, Watched), Reply> {
        let without = || Reply::error(format_args!("{} without MULTI", command.name));
        let transaction = self.transaction.take().ok_or_else(without)?;
        Ok((transaction, std::mem::take(&mut self.watched)))
    }

    /// A failed login keeps the connection's previous user.
    fn log_in(&mut self, (name, password): login::Claim<'_>) -> bool {
        let credentials = &self.front.credentials;
        let Some(login) = credentials.log_in(name, password, self.account.peer()) else {
            return false;
        };
        self.client.user = login.user().map(|user| user.name().to_owned());
        self.login = Some(login);
        true
    }

    fn hello(&mut self, words: &[Bytes]) -> Result<Request, Reply> {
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
                ("AUTH", [_, _, after @ ..]) if self.log_in(login::claim(&rest[..2])?) => after,
                ("AUTH", [_, _, ..]) => return Ok(login::wrong_password()),
                ("SETNAME", [name, after @ ..]) => {
                    self.client.set("NAME", name);
                    after
                }
                _ => return Err(Reply::syntax_error()),
            };
        }
        user_of(self.login.as_ref())?;
        self.protocol = protocol;
        Ok(Request::answered(introspection::hello(protocol)))
    }

    fn script_command(&self, user: &User, words: &[Bytes]) -> Outcome {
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
                check(user, self.database, Access::Flush)?;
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

fn not_in_multi(command: &Command) -> Reply {
    Reply::unsupported(format_args!(
        "{} is not allowed inside a MULTI",
        command.name
    ))
}
