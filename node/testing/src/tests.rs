//! Faults do what they say, and nothing is left behind.

use std::net::UdpSocket;
use std::time::Duration;

use super::TestCluster;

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
