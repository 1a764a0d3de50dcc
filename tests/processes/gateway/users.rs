//! Named users at a gateway: their buckets, and what a viewer of the dashboard sees.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, ensure};
use reqwest::Method;

use super::lifecycle::spawn;
use super::{expect, http, start};
use starling_tests::cluster::until;

const SHOP: &str = "the-password-of-the-shop";
const VIEWER: &str = "the-password-of-a-viewer";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_reaches_only_its_buckets_and_a_viewer_sees_only_their_keys() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    for bucket in ["shop-carts", "sessions"] {
        api.create(bucket, "register").await?;
    }
    let (_gateway, url) = spawn(&cluster, &cluster.certificates().client("web")?, "").await?;
    let file = cluster.directory().join("token");
    let viewer = format!(
        "[ada]\npasswords = ['{VIEWER}']\ndashboard = true\naccess = 'read'\n\
         buckets = ['shop-carts']\n"
    );
    fs::write(
        &file,
        format!("{viewer}[shop]\npasswords = ['{SHOP}']\naccess = 'write'\nbuckets = ['shop-*']"),
    )?;
    let http = http()?;
    let request = |password: &str, line: &str| {
        let (method, path) = line.split_once(' ').unwrap();
        let method = Method::from_bytes(method.as_bytes()).unwrap();
        http.request(method, format!("{url}/v1/{path}"))
            .bearer_auth(password)
    };
    let listed = until("the users are loaded", async || {
        expect(request(SHOP, "GET buckets"), 200).await.ok()
    });
    ensure!(
        listed.await?.json["buckets"]
            .as_array()
            .is_some_and(|all| all.len() == 1)
    );
    for (password, line, status) in [
        (SHOP, "PUT buckets/shop-carts/keys/ada", 200),
        (SHOP, "GET buckets/sessions/keys", 403),
        (SHOP, "PUT buckets/%73essions/keys/ada", 403),
        (
            SHOP,
            "GET buckets/shop-carts/watch?check%70oint=sessions/a",
            403,
        ),
        (SHOP, "GET status", 403),
        (VIEWER, "GET status", 200),
        (VIEWER, "GET buckets/shop-carts/keys/ada", 200),
        (VIEWER, "DELETE buckets/shop-carts/keys/ada", 403),
        (super::TOKEN, "GET buckets", 401),
    ] {
        expect(request(password, line), status).await?;
    }

    let sign_in = |password| {
        let form = http.post(format!("{url}/login")).header("origin", &url);
        form.header("content-type", "application/x-www-form-urlencoded")
            .body(format!("token={password}"))
    };
    expect(sign_in(SHOP), 401).await?;
    let signed_in = expect(sign_in(VIEWER), 303).await?;
    let cookie = signed_in
        .header("set-cookie")
        .split(';')
        .next()
        .context("a cookie")?;
    let page = async |path: &str| {
        let answer = expect(
            http.get(format!("{url}/{path}")).header("cookie", cookie),
            200,
        )
        .await?;
        anyhow::Ok(String::from_utf8(answer.body)?)
    };
    let load = until("both keys are hot", async || {
        api.send("PUT sessions/keys/secret", &[], "1", 200)
            .await
            .ok()?;
        api.send("PUT shop-carts/keys/visible", &[], "1", 200)
            .await
            .ok()?;
        page("load")
            .await
            .ok()
            .filter(|it| it.contains("visible") && it.contains("(hidden)"))
    });
    ensure!(
        !load.await?.contains("secret") && !page("keys?bucket=sessions").await?.contains("secret")
    );
    ensure!(page("keys?bucket=shop-carts").await?.contains("visible"));

    let mut watch = request(SHOP, "GET buckets/shop-carts/watch").send().await?;
    fs::write(&file, viewer)?;
    while watch.chunk().await?.is_some() {}
    expect(request(SHOP, "GET buckets"), 401).await?;
    let metrics = expect(http.get(format!("{url}/metrics")), 200).await?;
    ensure!(String::from_utf8(metrics.body)?.contains("process_open_fds"));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_browser_has_the_session_of_its_last_sign_in_until_it_signs_out() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("payroll", "register").await?;
    api.send("PUT payroll/keys/salary", &[], "1", 200).await?;
    let web = cluster.certificates().client("web")?;
    let (_gateway, url) = spawn(&cluster, &web, "--read-only").await?;
    let users = format!(
        "[boss]\npasswords = ['{SHOP}']\ndashboard = true\naccess = 'read'\nbuckets = ['*']\n\
         [guest]\npasswords = ['{VIEWER}']\ndashboard = true\n"
    );
    fs::write(cluster.directory().join("token"), users)?;
    let http = http()?;
    until("the users are loaded", async || {
        let list = http.get(format!("{url}/v1/buckets")).bearer_auth(SHOP);
        expect(list, 200).await.ok()
    })
    .await?;

    // The cookies of a browser, by their names.
    let mut cookies = BTreeMap::new();
    for (path, password, status, user) in [
        ("login", SHOP, 303, Some("boss")),
        ("login", VIEWER, 303, Some("guest")),
        ("login", SHOP, 303, Some("boss")),
        ("logout", "", 303, None),
        ("login", SHOP, 303, Some("boss")),
        ("login", "mistyped", 401, None),
    ] {
        let form = http.post(format!("{url}/{path}")).header("origin", &url);
        let form = form.header("content-type", "application/x-www-form-urlencoded");
        let answer = expect(form.body(format!("token={password}")), status).await?;
        let (cookie, _) = answer
            .header("set-cookie")
            .split_once(';')
            .context("no cookie")?;
        let (name, _) = cookie.split_once('=').context("no name")?;
        cookies.insert(name.to_owned(), cookie.to_owned());
        ensure!(cookies.len() == 1, "{cookies:?}");

        let keys = http.get(format!("{url}/keys?bucket=payroll"));
        // Other applications on the host add their cookies, in any encoding.
        let line = [
            &b"town=K\xf6ln; "[..],
            cookie.as_bytes(),
            "; name=Jürgen".as_bytes(),
        ];
        let keys = keys.header("cookie", line.concat());
        let page = expect(keys, user.map_or(401, |_| 200)).await?;
        let page = String::from_utf8(page.body)?;
        ensure!(page.contains("salary") == (user == Some("boss")), "{page}");
        ensure!(user.is_none_or(|user| page.contains(&format!("as <strong>{user}<"))));
    }
    let foreign = http.post(format!("{url}/logout"));
    expect(foreign.header("origin", "http://127.0.0.1:1"), 403).await?;
    cluster.finish()
}
