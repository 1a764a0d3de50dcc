//! `starling init`: forms a cluster from running nodes.
//!
//! The plan (members, number of partitions, default number of replicas, a new secret) goes to every
//! node over the protocol between nodes, with the certificate of the node on this machine. It is
//! enough if one node accepts the plan, because nodes pass it on. Running the command again changes
//! nothing.

use std::str::FromStr;

use clap::Args;

use super::cert::principal_of;
use super::config::ConfigPath;
use client_commands::exit::{Exit, UsageError};
use client_commands::output::Output;
use client_commands::text::randomness_error;
use protocol::cluster::{InitGate, InitMember, InitPlan, Secret};
use ring::{Address, MemberName, NodeId, QBits, Region, ReplicaCount, Zone};
use runtime::config::Config;
use runtime::{InitAnswer, InitReport, access_advice, send_init};

/// How to form the cluster.
#[derive(Debug, Clone, Args)]
pub(crate) struct InitOptions {
    #[command(flatten)]
    file: ConfigPath,
    /// An initial member: name=..,addr=HOST:PORT and cert=FILE or id=HEX. Optional: more addresses,
    /// zone=.. (the name if omitted), region=default, weight=100. These decide where data is
    /// placed, and override the node's configuration. Repeat the option for each member.
    #[arg(long = "member", required = true, value_name = "MEMBER")]
    members: Vec<MemberOption>,
    /// The ring has 2^BITS partitions. 8 bits are enough for 64 nodes.
    #[arg(long, default_value_t = 8, value_name = "BITS")]
    partition_bits: u8,
    /// Replicas of each key, in buckets that do not set their own number.
    #[arg(long, default_value_t = 3, value_name = "COUNT")]
    n: u8,
    /// Do not enforce the access rules: every client may read, change and drop every bucket.
    #[arg(long)]
    open: bool,
    /// Enforce the access rules, which is the default: a client may do nothing until `starling
    /// access grant` allows it.
    #[arg(long, conflicts_with = "open")]
    enforce_access: bool,
}

/// An initial member, as written on the command line.
#[derive(Debug, Clone)]
pub(crate) struct MemberOption(InitMember);

/// Forms the cluster, and prints which nodes have accepted the plan.
pub(crate) async fn run(options: InitOptions, output: Output) -> anyhow::Result<Exit> {
    let (config, _) = options.file.load()?;
    let q_bits = QBits::new(options.partition_bits)?;
    let n = ReplicaCount::new(options.n)?;
    let members = options.members.into_iter().map(|member| member.0).collect();
    let enforces_access = options.enforce_access || !options.open;
    let report = initialise(&config, members, q_bits, n, enforces_access).await?;
    output.line(format_args!("cluster {}: {report}", report.cluster))?;
    let has_begun = |(_, answer): &(NodeId, InitAnswer)| *answer == InitAnswer::Begun;
    output.note(match report.nodes.iter().any(has_begun) {
        true => access_advice(enforces_access),
        false => {
            "the cluster existed already, and keeps its settings: `starling access list` shows \
             whether the access rules are enforced"
        }
    });
    Ok(Exit::Done)
}

/// Forms the cluster that the configuration's certificate belongs to, from these members.
pub(crate) async fn initialise(
    config: &Config,
    members: Vec<InitMember>,
    q_bits: QBits,
    n: ReplicaCount,
    enforces_access: bool,
) -> anyhow::Result<InitReport> {
    let cluster = principal_of(&config.tls.cert)?.cluster;
    let mut secret = [0; 16];
    getrandom::fill(&mut secret).map_err(randomness_error)?;
    let plan = InitPlan {
        cluster,
        secret: Secret::new(secret),
        members,
        q_bits,
        n,
        gate: InitGate::newest(enforces_access),
    };
    Ok(send_init(config, plan).await?)
}

impl FromStr for MemberOption {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let wrong = |what: String| UsageError(format!("--member {text}: {what}"));
        let mut name = None;
        let mut node = None;
        let mut addresses = Vec::new();
        let mut zone = None;
        let mut region = Region::default();
        let mut weight = 100;
        for part in text.split(',') {
            let (field, value) = part
                .split_once('=')
                .ok_or_else(|| wrong(format!("{part} is not of the form field=value")))?;
            match field {
                "name" => name = Some(MemberName::new(value)?),
                "id" => node = Some(value.parse::<NodeId>()?),
                "cert" => node = principal_of(value.as_ref())?.node(),
                "addr" => addresses.push(Address::new(value)?),
                "zone" => zone = Some(Zone::new(value)?),
                "region" => region = Region::new(value)?,
                "weight" => weight = value.parse()?,
                _ => return Err(wrong(format!("there is no field {field}")).into()),
            }
        }
        let name = name.ok_or_else(|| wrong("name= is missing".to_owned()))?;
        let node = node.ok_or_else(|| wrong("id= or a node's cert= is missing".to_owned()))?;
        if addresses.is_empty() {
            return Err(wrong("addr= is missing".to_owned()).into());
        }
        let zone = zone.map_or_else(|| Zone::new(name.as_str()), Ok)?;
        Ok(Self(InitMember {
            node,
            name,
            addresses,
            zone: zone.in_region(region),
            weight,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::MemberOption;

    #[test]
    fn a_member_is_named_in_one_argument() {
        let text = "name=n1,id=00000000000000ff,addr=127.0.0.1:7401,zone=a,weight=50";
        let member = text.parse::<MemberOption>().unwrap().0;
        assert_eq!(member.node.0, 255);
        assert_eq!(member.addresses[0].as_str(), "127.0.0.1:7401");
        assert_eq!((member.zone.as_str(), member.weight), ("a", 50));
    }

    #[test]
    fn an_error_names_the_missing_field() {
        for (text, missing) in [
            ("name=n1,id=00000000000000ff", "addr="),
            ("name=n1,addr=h:1", "id="),
            ("id=00000000000000ff,addr=h:1", "name="),
            ("name=n1,port=7", "port"),
            ("n1", "field=value"),
        ] {
            let error = text.parse::<MemberOption>().unwrap_err().to_string();
            assert!(error.contains(missing), "{error}");
        }
    }
}
