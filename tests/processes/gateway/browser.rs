//! Headless Chromium, driven by WebDriver.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tempfile::TempDir;

use starling_tests::cluster::{Port, outside_program, until};

pub(super) struct Browser {
    driver: Child,
    url: String,
    http: reqwest::Client,
    _held: (Port, TempDir),
}

impl Browser {
    /// `None` if it is not installed.
    pub(super) async fn start() -> anyhow::Result<Option<Self>> {
        let Some(program) = outside_program("chromedriver")? else {
            return Ok(None);
        };
        let port = Port::reserve()?;
        let profile = tempfile::tempdir()?;
        let address = port.address();
        let mut command = Command::new(program);
        command
            .arg(format!("--port={}", address.port()))
            .env("TMPDIR", profile.path());
        let driver = command
            .process_group(0)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let mut browser = Self {
            driver,
            url: format!("http://{address}/session"),
            http: super::http()?,
            _held: (port, profile),
        };
        until("the driver answers", async || {
            browser
                .http
                .get(format!("http://{address}/status"))
                .send()
                .await
                .ok()
        })
        .await?;
        // It resolves no name, so that it reaches nothing but loopback.
        let args = [
            "--headless=new",
            "--no-sandbox",
            "--no-proxy-server",
            "--disable-dev-shm-usage",
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        ];
        let wanted = json!({
            "goog:chromeOptions": { "args": args }, "goog:loggingPrefs": { "browser": "WARNING" },
            "acceptInsecureCerts": true,
        });
        let session = browser
            .call("", json!({ "capabilities": { "alwaysMatch": wanted } }))
            .await?;
        browser.url += &format!("/{}", session["sessionId"].as_str().context("no session")?);
        Ok(Some(browser))
    }

    pub(super) async fn open(&self, url: &str) -> anyhow::Result<()> {
        self.call("/url", json!({ "url": url })).await.map(drop)
    }

    pub(super) async fn evaluate(&self, expression: &str) -> anyhow::Result<Value> {
        self.call(
            "/execute/sync",
            json!({ "script": format!("return {expression}"), "args": [] }),
        )
        .await
    }

    /// Returns the texts of the elements that a selector finds, with `|` between them.
    pub(super) async fn text(&self, selector: &str) -> anyhow::Result<String> {
        let all = format!(
            "[...document.querySelectorAll({selector:?})].map(it => it.textContent).join('|')"
        );
        Ok(serde_json::from_value(self.evaluate(&all).await?)?)
    }

    pub(super) async fn count(&self, selector: &str) -> anyhow::Result<Value> {
        let count = format!("document.querySelectorAll({selector:?}).length");
        self.evaluate(&count).await
    }

    /// Waits until the elements that a selector finds have a text.
    pub(super) async fn shows(&self, selector: &str, text: &str) -> anyhow::Result<()> {
        let has_text = async || {
            self.text(selector)
                .await
                .ok()
                .filter(|it| it.contains(text))
        };
        let what = format!("{selector} shows {text}");
        match until(&what, has_text).await {
            Ok(_) => Ok(()),
            Err(error) => Err(error.context(self.text("body").await?)),
        }
    }

    /// Presses Enter on a button or a link, and waits for the next page.
    pub(super) async fn submit(&self, selector: &str) -> anyhow::Result<()> {
        self.evaluate("window.isLeft = true").await?;
        self.press(selector, "\n").await?;
        let has_loaded = "!window.isLeft && document.readyState === 'complete'";
        until("the next page has loaded", async || {
            self.evaluate(has_loaded).await.ok().filter(|it| it == true)
        })
        .await
        .map(drop)
    }

    pub(super) async fn devtools(&self, command: &str, with: Value) -> anyhow::Result<Value> {
        let body = json!({ "cmd": command, "params": with });
        self.call("/goog/cdp/execute", body).await
    }

    /// Types into an element. `\n` is Enter, which also presses a button.
    pub(super) async fn press(&self, selector: &str, keys: &str) -> anyhow::Result<()> {
        // A live page may replace the element after it was found.
        until(selector, async || self.try_press(selector, keys).await.ok()).await
    }

    async fn try_press(&self, selector: &str, keys: &str) -> anyhow::Result<()> {
        let found = self
            .call(
                "/element",
                json!({ "using": "css selector", "value": selector }),
            )
            .await?;
        let id = found
            .as_object()
            .and_then(|object| object.values().next()?.as_str())
            .context("no element")?;
        self.call(&format!("/element/{id}/value"), json!({ "text": keys }))
            .await
            .map(drop)
    }

    /// Saves a picture of the page in `target/tmp/screenshots`, for a person to look at.
    pub(super) async fn screenshot(&self, name: &str) -> anyhow::Result<()> {
        self.call("/window/rect", json!({ "width": 1_280, "height": 1_000 }))
            .await?;
        let picture = self.devtools("Page.captureScreenshot", json!({})).await?;
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("screenshots");
        fs::create_dir_all(&directory)?;
        let bytes = STANDARD.decode(picture["data"].as_str().context("no picture")?)?;
        Ok(fs::write(directory.join(format!("{name}.png")), bytes)?)
    }

    /// Returns the warnings and errors of the console since the last call.
    pub(super) async fn console(&self) -> anyhow::Result<Value> {
        self.call("/se/log", json!({ "type": "browser" })).await
    }

    pub(super) async fn call(&self, path: &str, body: Value) -> anyhow::Result<Value> {
        let response = self
            .http
            .post(format!("{}{path}", self.url))
            .body(body.to_string())
            .send()
            .await?;
        let status = response.status();
        let mut answer: Value = serde_json::from_slice(&response.bytes().await?)?;
        ensure!(
            status.is_success(),
            "{path} {body}: {}",
            answer["value"]["message"]
        );
        Ok(answer["value"].take())
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let group = format!("kill -KILL -{}", self.driver.id());
        Command::new("sh").args(["-c", &group]).status().ok();
        self.driver.wait().ok();
    }
}
