//! Faults do what they say, and nothing is left behind.

use std::net::UdpSocket;
use std::time::Duration;

use super::TestCluster;
use starling::{ErrorKind, Key, Kind};

#[tokio::test]
async fn data_survives_the_restart_of_all_nodes_and_a_paused_node_is_silent() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let client = cluster.client().await.unwrap();
    client.create_bucket("users").await.unwrap();
    let users = client.bucket("users");
    users.put("ada", "Ada").w(3).await.unwrap();
    cluster.pause(1);
    assert!(
        users
            .get("ada")
            .r(3)
            .timeout(Duration::from_millis(300))
            .await
            .is_err()
    );
    cluster.resume(1);
    (0..3).for_each(|node| cluster.kill(node));
    assert!(
        users
            .get("ada")
            .timeout(Duration::from_millis(300))
            .await
            .is_err()
    );
    for node in 0..3 {
        cluster.restart(node).await.unwrap();
    }
    let read = users
        .get("ada")
        .timeout(Duration::from_secs(60))
        .await
        .unwrap();
    assert_eq!(read.siblings(), ["Ada"]);
}

#[tokio::test]
async fn a_panic_ends_a_paused_node_and_removes_its_files() {
    let mut cluster = TestCluster::start(1).await.unwrap();
    let path = cluster.directory.path().to_owned();
    let address = cluster.addresses()[0];
    cluster.pause(0);
    assert!(std::thread::spawn(move || cluster.kill(7)).join().is_err());
    assert!(!path.exists() && UdpSocket::bind(address).is_ok());
}

#[tokio::test]
async fn a_find_works_with_a_killed_node_unless_it_needs_all_owners() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let client = cluster.client().await.unwrap();
    client.create_bucket("users").kind(Kind::Map).await.unwrap();
    client.create_index("users", "city").await.unwrap();
    let users = client.bucket("users");
    let patience = Duration::from_secs(60);
    let move_to = |user: &str, city: &'static str| {
        users.map(user).register("city").set(city).timeout(patience)
    };
    move_to("ada", "Paris").w(3).await.unwrap();
    move_to("bob", "Paris").w(3).await.unwrap();
    cluster.kill(1);
    move_to("bob", "Rome").await.unwrap();
    for (city, user) in [("Paris", "ada"), ("Rome", "bob")] {
        let find = users.find("city").eq(city).timeout(patience);
        let hits = find.collect().await.unwrap();
        let keys: Vec<_> = hits.into_iter().map(|hit| hit.key).collect();
        assert_eq!(keys, [Key::from(user)]);
    }
    // Without a candidate, only the search itself can fail.
    let find = users.find("city").eq("Oslo").r(3);
    let result = find.timeout(Duration::from_millis(300)).first().await;
    assert_eq!(result.unwrap_err().kind(), ErrorKind::Unavailable);
}
