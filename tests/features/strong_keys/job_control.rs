//! `starling lock` at a terminal, and under signals.

use std::fs;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, ensure};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

use super::{BUCKET, start};
use starling_tests::cluster::{Cluster, PATIENCE, starling, until};

/// An interactive shell on a pseudo-terminal, in the cluster's directory.
struct Shell {
    terminal: Child,
    directory: PathBuf,
}

impl Shell {
    fn open(cluster: &Cluster) -> anyhow::Result<Self> {
        let terminal = Command::new("env")
            .args([
                "--default-signal",
                "script",
                "-qec",
                "bash --norc -i",
                "/dev/null",
            ])
            .current_dir(cluster.directory())
            .env("HISTFILE", "/dev/null")
            .env("STARLING", starling()?)
            .env("STARLING_URL", cluster.url())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        let directory = cluster.directory().to_owned();
        Ok(Self {
            terminal,
            directory,
        })
    }

    async fn press(&mut self, keys: &str) -> anyhow::Result<()> {
        let keyboard = self.terminal.stdin.as_mut().context("stdin is not piped")?;
        Ok(keyboard.write_all(keys.as_bytes()).await?)
    }

    /// Runs a script under the lease. `$LOCK` is the process of `lock`, above the watchdog.
    async fn lock(&mut self, script: &str) -> anyhow::Result<()> {
        let script = format!("LOCK=$(cut -d' ' -f4 /proc/$PPID/stat)\n{script}");
        fs::write(self.directory.join("job"), script)?;
        self.press("\"$STARLING\" lock jobs nightly --ttl 5s -- sh job\n")
            .await
    }

    /// Waits until a file has a whole line, and returns that.
    async fn line_of(&self, file: &str) -> anyhow::Result<String> {
        until(file, async || {
            let text = fs::read_to_string(self.directory.join(file)).ok()?;
            text.strip_suffix('\n').map(str::to_owned)
        })
        .await
    }
}

/// Returns the state of a process, such as `T` if it is stopped.
fn state_of(pid: &str) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next()
}

fn has_ended(pid: &str) -> bool {
    state_of(pid).is_none_or(|state| state == 'Z')
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_reads_the_terminal_and_ends_at_ctrl_c() -> anyhow::Result<()> {
    let (cluster, _client) = start().await?;
    let mut shell = Shell::open(&cluster)?;
    shell
        .lock("echo $LOCK >lock; read a; read b </dev/tty; echo $a $b >answers; exec sleep 600")
        .await?;
    let lock = shell.line_of("lock").await?;
    shell.press("open\nsesame\n").await?;
    ensure!(shell.line_of("answers").await? == "open sesame");
    shell.press("\u{3}").await?;
    until("the end", async || state_of(&lock).is_none().then_some(())).await?;
    shell.press("echo $? >code\n").await?;
    ensure!(shell.line_of("code").await? == "130");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspended_job_never_runs_beside_the_next_holder() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    // Ctrl-Z reaches the job if that has used the terminal, and otherwise `lock`.
    for (name, prologue) in [("quiet", ""), ("asking", "stty sane")] {
        let mut shell = Shell::open(&cluster)?;
        shell
            .lock(&format!(
                "{prologue}\ntrap '' TSTP; echo $$ >{name}; exec sleep 600"
            ))
            .await?;
        let job = shell.line_of(name).await?;
        shell.press("\u{1a}").await?;
        let next = client
            .strong(BUCKET)
            .lease("nightly")
            .wait_at_most(PATIENCE)
            .await?;
        ensure!(state_of(&job) == Some('T'), "the {name} job runs");
        shell.press(&format!("fg; echo $? >{name}.code\n")).await?;
        ensure!(shell.line_of(&format!("{name}.code")).await? == "137");
        next.context("the lease was not freed")?.release().await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_below_a_script_cleans_up_after_sigterm() -> anyhow::Result<()> {
    let (cluster, _client) = start().await?;
    let mut shell = Shell::open(&cluster)?;
    let worker = "trap 'sleep 1; touch clean; exit' TERM; kill $1; while :; do sleep 0.1; done";
    fs::write(cluster.directory().join("worker"), worker)?;
    shell.lock("sh worker $LOCK; echo done").await?;
    shell.press("echo $? >code\n").await?;
    ensure!(shell.line_of("code").await? == "143");
    ensure!(cluster.directory().join("clean").exists());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_may_finish_the_output_of_a_command_that_has_ended() -> anyhow::Result<()> {
    let (cluster, _client) = start().await?;
    let mut shell = Shell::open(&cluster)?;
    shell.lock("(sleep 1; touch written) & sleep 600 &").await?;
    shell.press("echo $? >code\n").await?;
    ensure!(shell.line_of("code").await? == "0");
    ensure!(cluster.directory().join("written").exists());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_command_of_the_pipeline_gets_the_terminal_back() -> anyhow::Result<()> {
    let (cluster, _client) = start().await?;
    let mut shell = Shell::open(&cluster)?;
    let job = "sh -c 'stty sane; echo asked; until test -e paged; do sleep 0.1; done'";
    let pager = "sh -c 'read a; read b </dev/tty; echo $a $b >paged'";
    shell
        .press(&format!(
            "\"$STARLING\" lock jobs nightly -- {job} | {pager}\nmore\n"
        ))
        .await?;
    ensure!(shell.line_of("paged").await? == "asked more");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn processes_outside_of_the_group_end_with_the_lease_or_with_lock() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    let mut shell = Shell::open(&cluster)?;
    for end in ["lost", "TERM", "KILL"] {
        let script = format!(
            "echo $LOCK >{end}.lock
             (env -i setsid sh -c 'echo $$ >{end}.orphan; exec sleep 600' &)
             timeout 600 env -i sh -c 'echo $$ >{end}.worker; exec sleep 600'"
        );
        shell.lock(&script).await?;
        let lock = shell.line_of(&format!("{end}.lock")).await?;
        let orphan = shell.line_of(&format!("{end}.orphan")).await?;
        let worker = shell.line_of(&format!("{end}.worker")).await?;
        if end == "lost" {
            client.empty_bucket(BUCKET).end_leases().await?;
        } else {
            let kill = format!("kill -s {end} {lock}");
            Command::new("sh").args(["-c", &kill]).status().await?;
        }
        for process in [lock, orphan, worker] {
            until(end, async || has_ended(&process).then_some(())).await?;
        }
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_may_signal_its_own_group() -> anyhow::Result<()> {
    let (cluster, _client) = start().await?;
    let line = r#"lock jobs nightly -- sh -c 'trap "" TERM; kill 0; exit 7'"#;
    cluster.run_line(line).await?.expect(7, &[])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_daemon_outlasts_a_command_that_ends_by_itself() -> anyhow::Result<()> {
    let (cluster, _client) = start().await?;
    let mut shell = Shell::open(&cluster)?;
    let daemon = "touch started; until test -e code -o ! -e job; do sleep 0.1; done; echo >alive";
    let wait = "until test -e started; do sleep 0.1; done";
    shell
        .lock(&format!("setsid sh -c '{daemon}' & {wait}"))
        .await?;
    shell.press("echo $? >code\n").await?;
    ensure!(shell.line_of("code").await? == "0");
    shell.line_of("alive").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ctrl_c_ends_a_script_that_calls_lock() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    let jobs = client.strong(BUCKET);
    let mut shell = Shell::open(&cluster)?;
    // Ctrl-C reaches the job if that has used the terminal, and otherwise the script and `lock`.
    for (name, prologue) in [("quiet", ":"), ("asking", "stty sane"), ("waiting", ":")] {
        let script = format!(
            "echo $$ >{name}.script
             \"$STARLING\" lock jobs {name} -- sh -c '{prologue}; echo >{name}; exec sleep 600'
             touch continued"
        );
        fs::write(cluster.directory().join("script"), script)?;
        let mut held = None;
        if name == "waiting" {
            held = jobs.lease(name).wait_at_most(PATIENCE).await?;
        }
        shell.press("bash script\n").await?;
        let script = shell.line_of(&format!("{name}.script")).await?;
        if held.is_some() {
            let waiters = async || jobs.holder(name).await.ok()?.filter(|it| it.waiters > 0);
            until("a waiter", waiters).await?;
        } else {
            shell.line_of(name).await?;
        }
        shell.press("\u{3}").await?;
        until(name, async || has_ended(&script).then_some(())).await?;
        ensure!(!cluster.directory().join("continued").exists(), "{name}");
        let is_released = async || jobs.holder(name).await.ok()?.is_none().then_some(());
        if held.is_none() {
            until("the release", is_released).await?;
        }
    }
    cluster.finish()
}
