//! Checks the settings that the Redis fronts have stored.

use super::{Finding, Report};
use redis_front::lenient_fronts;
use starling::Client;

pub(super) async fn check(client: &Client, report: &mut Report) {
    let finding = |name| {
        Finding::new(
            format!(
                "the fronts named {name} grant locks that can get two holders, and run a MULTI \
                 over several keys, which can be left half done"
            ),
            "name all locks with --strong, add --allow-partial-multi where MULTI is only a \
             pipeline, and then restart one front with --strict",
        )
    };
    match lenient_fronts(&client.in_any_region()).await {
        Ok(names) => report.add("Redis fronts", names.into_iter().map(finding)),
        Err(_) => report.skipped.push(UNREADABLE),
    }
}

const UNREADABLE: &str = "Redis fronts: their settings cannot be read; that needs the right `read` \
                          on NAME-settings, and enough of its owners";
