//! Requests to the gateway and its dashboard, with a cluster of one node behind them. The input is
//! a request. It gets the headers that authenticate it and give its length.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use tokio::runtime::Runtime;

use gateway::{Server, Settings};
use starling_testing::TestCluster;

/// The gateway does not panic, and does not take a request for an error of its own.
pub fn check(input: &[u8]) {
    let head = GATEWAY.with(|gateway| gateway.send(input));
    assert!(!head.starts_with("HTTP/1.1 500"), "{head}");
}

/// Returns a request for each route. The first ones create what the others use.
pub fn seeds() -> Vec<Vec<u8>> {
    let request = |(line, more, body): &(&str, &str, &str)| {
        let line = line.replace(" ~", " /v1/buckets/");
        let json = body
            .starts_with('{')
            .then_some("Content-Type: application/json\r\n");
        let json = json.unwrap_or_default();
        let more = more.replace('\n', "\r\n");
        format!("{line} HTTP/1.1\r\n{json}{more}\r\n{body}").into_bytes()
    };
    REQUESTS.iter().map(request).collect()
}

/// A gateway that serves all inputs.
struct Gateway {
    address: String,
    cookie: String,
    _running: (TestCluster, Runtime),
}

impl Gateway {
    fn start() -> Self {
        let runtime = Runtime::new().expect("threads can be started");
        let (cluster, server) = runtime.block_on(async {
            let cluster = TestCluster::start(1).await.expect("a cluster starts");
            let client = cluster.client().await.expect("a client connects");
            let address = (Ipv4Addr::LOCALHOST, 0).into();
            let server = Server::bind(address, None, client, TOKEN, Settings::default()).await;
            (cluster, server.expect("a port is free"))
        });
        let address = server.url().replace("http://", "");
        runtime.spawn(server.serve(std::future::pending()));
        let mut gateway = Self {
            address,
            cookie: String::new(),
            _running: (cluster, runtime),
        };
        for (seed, (line, ..)) in seeds().iter().zip(REQUESTS) {
            let head = gateway.send(seed);
            assert!(
                head.contains("HTTP/1.1 2") || head.contains("HTTP/1.1 3"),
                "{line}: {head}"
            );
            if let Some((_, cookie)) = head.split_once("set-cookie: ") {
                gateway.cookie = cookie.chars().take_while(|&letter| letter != ';').collect();
            }
        }
        gateway
    }

    /// Returns the head of the response. It is empty if the gateway waits for more, or hangs up.
    fn send(&self, request: &[u8]) -> String {
        let end = request.windows(4).position(|window| window == b"\r\n\r\n");
        let (head, rest) = request.split_at(end.unwrap_or(request.len()));
        let body = rest.get(4..).unwrap_or_default();
        let address = &self.address;
        let cookie = &self.cookie;
        let length = body.len();
        let added = format!(
            "\r\nHost: {address}\r\nOrigin: http://{address}\r\nAuthorization: Bearer {TOKEN}\r\n\
             Cookie: {cookie}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n"
        );
        let mut stream = TcpStream::connect(address).expect("the gateway listens");
        let patience = stream.set_read_timeout(Some(Duration::from_secs(8)));
        patience.expect("the time is not zero");
        _ = stream.write_all(&[head, added.as_bytes(), body].concat());
        let lines = BufReader::new(stream).lines().map_while(Result::ok);
        let lines: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        lines.join("\n")
    }
}

thread_local! {
    static GATEWAY: Gateway = Gateway::start();
}

const TOKEN: &str = "the-token-of-the-fuzzed-gateway-0123";
/// The first line, more headers, and the body. `~` stands for the path of the buckets.
const REQUESTS: &[(&str, &str, &str)] = &[
    (
        "POST /login",
        "Content-Type: application/x-www-form-urlencoded\n",
        "token=the-token-of-the-fuzzed-gateway-0123",
    ),
    ("PUT ~v", "", r#"{"kind":"value","n":1,"w":1,"ttl":"1d"}"#),
    ("PUT ~m", "", r#"{"kind":"map","durability":"wal"}"#),
    ("PUT ~e", "", r#"{"kind":"set"}"#),
    ("PUT ~s", "", r#"{"kind":"strong"}"#),
    ("PUT ~v/keys/k?ttl=1h&w=1", "Idempotency-Key: 1\n", "tea"),
    ("PUT ~v/keys/6b?encoding=hex&sort=00", "", "cups"),
    ("PUT ~s/keys/k", "If-None-Match: *\n", "ada"),
    ("GET ~s/keys/k", "If-None-Match: \"1\"\n", ""),
    ("GET ~s/keys/k/raw", "", ""),
    (
        "POST ~e/keys/k",
        "",
        r#"{"changes":[{"op":"add","values":["a",{"hex":"ff"}]}]}"#,
    ),
    (
        "POST ~m/keys/k?durability=memory",
        "",
        r#"{"changes":[{"op":"increment","path":["a","b"],"kind":"counter","number":"5"},
            {"op":"append","path":["l"],"kind":"list","values":["a"]},
            {"op":"put","path":["r"],"kind":"register","value":"a"},
            {"op":"offer","path":["x"],"kind":"max","number":-1},
            {"op":"enable","path":["f"],"kind":"flag"}]}"#,
    ),
    ("GET ~m/keys/k?r=1&scope=local", "", ""),
    ("GET ~m/keys/k/record?json_fields=a,b.c", "", ""),
    ("GET ~e/keys/k/entries?limit=1&from=a&reverse=true", "", ""),
    ("GET ~v/keys/k/scan?prefix=a&limit=1", "", ""),
    ("GET ~v/keys?limit=1", "", ""),
    ("GET ~v/watch?key=k&from_now=true", "", ""),
    ("PUT ~c", "", r#"{"kind":"register"}"#),
    ("GET ~v/watch?checkpoint=c/name", "", ""),
    (
        "DELETE ~v/keys/x",
        "traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01\n",
        "",
    ),
    ("GET ~v", "", ""),
    ("GET /v1/buckets", "", ""),
    ("PUT ~m/indexes/age", "", r#"{"order":"numbers"}"#),
    ("GET ~m/indexes", "", ""),
    ("GET ~m/find?field=age&from=18&to=65&limit=2", "", ""),
    ("DELETE ~m/indexes/age", "", ""),
    ("GET /v1/status", "", ""),
    ("GET /", "", ""),
    ("GET /ring", "", ""),
    ("GET /nodes", "", ""),
    ("GET /keys?bucket=m&key=k", "", ""),
];
