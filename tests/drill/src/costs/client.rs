//! The cases of the Rust client. Most floors are among them.

use std::time::Duration;

use anyhow::ensure;
use futures_util::TryStreamExt;

use super::data::{
    KEYS, LARGE, LONG_PARTITION, Order, SMALL, STRONG_KEYS, any_key, city, key, text,
};
use super::meter::{Case, Meter};
use starling::Client;

pub const GET: &str = "get";
pub const PUT: &str = "put";
pub const SCANNED: &str = "a key of a scan";
pub const LISTED: &str = "a key of a listing";
pub const PAGE_OF_HITS: &str = "find, a page of 20";
const SCANNED_DOCUMENT: &str = "a document of a scan";
const PAGE_OF_DOCUMENTS: &str = "scan of 20 documents";

pub async fn measure(meter: &mut Meter, client: &Client) -> anyhow::Result<()> {
    reads_of_values(meter, client).await?;
    reads_of_documents(meter, client).await?;
    finds(meter, client).await?;
    collections(meter, client).await?;
    writes(meter, client).await?;
    strong_keys(meter, client).await
}

async fn reads_of_values(meter: &mut Meter, client: &Client) -> anyhow::Result<()> {
    let (values, series) = (&client.bucket("values"), &client.bucket("series"));
    let case = Case::floor(GET);
    meter.measure(case, |_| values.get(any_key(KEYS))).await?;

    let case = Case::new("a key of `multi_get`", GET).each_of(100);
    let multi_get = |_| async {
        let mut reads = values.multi_get((0..100).map(|_| any_key(KEYS)));
        while let Some((_, read)) = reads.next().await {
            ensure!(read?.siblings().len() == 1);
        }
        Ok(())
    };
    meter.measure(case, multi_get).await?;

    let case = Case::floor(SCANNED).each_of(LONG_PARTITION);
    let scan = |_| series.scan("long").collect();
    meter.measure(case, scan).await?;

    let case = Case::new(LISTED, SCANNED).each_of(KEYS);
    meter.measure(case, |_| values.keys().collect()).await
}

async fn reads_of_documents(meter: &mut Meter, client: &Client) -> anyhow::Result<()> {
    let orders = &client.documents::<Order>("orders");
    let chats = &client.documents::<Order>("chats");
    let newest = |name, count| chats.scan(name).reverse().limit(count).collect();

    let case = Case::new("get of a document", GET);
    meter.measure(case, |_| orders.get(any_key(KEYS))).await?;

    let case = Case::floor("the newest of 3 documents");
    meter.measure(case.few(), |_| newest("short", 1)).await?;
    let case = Case::new("the newest of 2,000 documents", "the newest of 3 documents");
    meter.measure(case.few(), |_| newest("long", 1)).await?;
    let case = Case::floor(PAGE_OF_DOCUMENTS);
    meter.measure(case.few(), |_| newest("long", 20)).await?;

    let case = Case::new(SCANNED_DOCUMENT, SCANNED).each_of(LONG_PARTITION);
    let scan = |_| chats.scan("long").collect();
    meter.measure(case, scan).await?;

    let case = Case::new("a document of `Documents::list`", SCANNED_DOCUMENT).each_of(KEYS);
    let list = |_| orders.list().stream().try_collect::<Vec<_>>();
    meter.measure(case, list).await
}

async fn finds(meter: &mut Meter, client: &Client) -> anyhow::Result<()> {
    let orders = &client.documents::<Order>("orders");
    let case = Case::new("find, one hit", "get of a document");
    let find = |_| orders.find("number").eq(any_key(KEYS)).collect();
    meter.measure(case, find).await?;

    let case = Case::new(PAGE_OF_HITS, PAGE_OF_DOCUMENTS);
    let page = |number| async move {
        let mut find = orders.find("city").eq(city(number)).page_size(20);
        ensure!(find.next_page().await?.len() == 20);
        Ok(())
    };
    meter.measure(case.few(), page).await?;

    let case = Case::new("find within a key, a page of 20", PAGE_OF_DOCUMENTS);
    let chat = &client.documents::<Order>("chats").within("long");
    let page = |number| async move {
        let mut find = chat.find("city").eq(city(number)).page_size(20);
        ensure!(find.next_page().await?.len() == 20);
        Ok(())
    };
    meter.measure(case.few(), page).await
}

async fn collections(meter: &mut Meter, client: &Client) -> anyhow::Result<()> {
    let set = |name: &str| client.bucket("sets").set(name);
    let list = |name: &str| client.bucket("lists").list(name);
    let map = |name: &str| client.bucket("maps").map(name);

    let case = Case::new("`contains` in a set of 5,000", GET);
    let contains = |_| set("large").contains(any_key(LARGE));
    meter.measure(case, contains).await?;

    let case = Case::new("a field of a map of 5,000", GET);
    let field = |_| map("large").register(any_key(LARGE)).read();
    meter.measure(case, field).await?;

    let case = Case::new("an element of `members`", SCANNED).each_of(LARGE);
    meter.measure(case, |_| set("large").members()).await?;
    let case = Case::new("an element of `len`", SCANNED).each_of(LARGE);
    meter.measure(case, |_| set("large").len()).await?;

    let items = |name| list(name).scan().limit(SMALL / 2).collect();
    let case = Case::floor("10 of 20 items");
    meter.measure(case.few(), |_| items("small")).await?;
    let case = Case::new("10 of 5,000 items", "10 of 20 items");
    meter.measure(case.few(), |_| items("large")).await?;

    let fields = |name| map(name).scan().limit(SMALL / 2).collect();
    let case = Case::floor("10 of 20 fields");
    meter.measure(case.few(), |_| fields("small")).await?;
    let case = Case::new("10 of 5,000 fields", "10 of 20 fields");
    meter.measure(case.few(), |_| fields("large")).await
}

async fn writes(meter: &mut Meter, client: &Client) -> anyhow::Result<()> {
    let values = &client.bucket("new-values");
    let orders = &client.documents::<Order>("new-orders");
    let bucket = |name: &str| client.bucket(name);
    let put = |number| values.put(key(number), text(100));
    meter.measure(Case::floor(PUT), put).await?;

    let case = Case::new("put of 100 KB, for each 10 KB", PUT).each_of(10);
    let large = text(100_000);
    let put_large = |number| values.put(key(number), large.clone());
    meter.measure(case, put_large).await?;

    let case = Case::new("a put of `bulk`", PUT).each_of(100);
    let bulk = |number| async move {
        let put = |at| values.put(format!("{number}-{at}"), text(100));
        let report = client.bulk().writes((0..100).map(put)).await;
        ensure!(report.is_complete());
        Ok(())
    };
    meter.measure(case, bulk).await?;

    let case = Case::new("put and delete", PUT).each_of(2);
    let delete = |number| async move { put(number).await.and(values.delete(key(number)).await) };
    meter.measure(case, delete).await?;

    let case = Case::new("`update` of a value", PUT);
    let update = |number| values.update(key(number), |_| text(100));
    meter.measure(case, update).await?;

    let add = |_| bucket("counters").counter(any_key(KEYS)).add(1);
    meter.measure(Case::new("increment", PUT), add).await?;

    let case = Case::new("addition to a bounded counter", PUT);
    let add = |_| bucket("stock").bounded_counter(any_key(KEYS)).add(1);
    meter.measure(case, add).await?;

    let add = |_| bucket("sets").set(any_key(10)).add(text(20));
    meter.measure(Case::new("add to a set", PUT), add).await?;

    let add = |_| bucket("sketches").hll(any_key(100)).add(text(20));
    let case = Case::new("add to a sketch", PUT);
    meter.measure(case, add).await?;

    let add = |_| bucket("lists").list(any_key(10)).push_back(text(20));
    let case = Case::new("append to a list", PUT);
    meter.measure(case, add).await?;

    let case = Case::new("`create` of a document", PUT);
    let create = |number| orders.create(key(number), Order::new(number));
    meter.measure(case, create).await?;

    let case = Case::new("`update` of a document", PUT);
    let indexed = client.documents::<Order>("orders");
    let update = |number| indexed.update(key(number % KEYS), |order| order.cents += 1);
    meter.measure(case, update).await
}

async fn strong_keys(meter: &mut Meter, client: &Client) -> anyhow::Result<()> {
    let (names, new_names) = (&client.strong("names"), &client.strong("new-names"));
    let get = |_| names.get(any_key(STRONG_KEYS));
    meter.measure(Case::new("strong get", GET), get).await?;

    let case = Case::new("a key of a strong listing", GET).each_of(STRONG_KEYS);
    meter.measure(case, |_| names.keys().collect()).await?;

    let put = |number| new_names.put(key(number), text(100));
    meter.measure(Case::new("strong put", PUT), put).await?;

    let (case, hour) = (Case::new("lease", PUT), Duration::from_secs(3_600));
    let lease = |number| new_names.lease(key(number)).ttl(hour).detached(hour);
    meter.measure(case, lease).await
}
