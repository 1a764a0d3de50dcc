//! The laws of the rules, their limits, quotas, and the record of refusals.

use std::collections::BTreeSet;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert_eq, proptest};

use super::{
    AccessRules, Lack, MAX_AUDITED_OF_CLIENT, MAX_RULES, Policy, Quotas, Refusals, Requester,
    RuleError,
};
use common::time::Time;
use ring::{NodeId, Roles};
use wire::{
    AccessChange, BucketPattern, Grant, Key, LeaseAction, OperationId, Quota, Request, Right, Role,
    StrongAction, StrongRequest,
};

fn of_shop(rights: &[Right], buckets: &[&str]) -> Grant {
    Grant {
        client: "shop".to_owned(),
        rights: rights.to_vec(),
        buckets: buckets.iter().map(|text| text.parse().unwrap()).collect(),
    }
}

fn grant(rules: &mut AccessRules, buckets: &[&str]) -> Result<bool, RuleError> {
    let change = AccessChange::Grant(of_shop(&[Right::Read], buckets));
    rules.apply(&change, NodeId(1), 0)
}

fn revoke(rules: &mut AccessRules, node: u64, buckets: &[&str]) -> Result<bool, RuleError> {
    let change = AccessChange::Revoke(of_shop(&[Right::Read], buckets));
    rules.apply(&change, NodeId(node), 0)
}

fn reads(rules: &AccessRules, bucket: &str) -> bool {
    rules.grant_for("shop", Right::Read, bucket).is_some()
}

fn joined(a: &AccessRules, b: &AccessRules) -> AccessRules {
    let mut joined = a.clone();
    assert_eq!(joined.join(b), joined != *a);
    joined
}

/// A step of three nodes: one of them grants or revokes a pattern, or joins another's rules.
type Step = (usize, u8, usize);

/// A grant or revocation, with the earlier ones that its node had seen.
struct Event {
    is_grant: bool,
    pattern: BucketPattern,
    past: BTreeSet<usize>,
}

const PATTERNS: [&str; 5] = ["*", "a*", "a1", "a2", "b"];

fn steps() -> impl Strategy<Value = Vec<Step>> {
    vec((0_usize..3, 0_u8..3, 0..PATTERNS.len()), 0..30)
}

/// The rules of a node, and the events that it has seen.
type Node = (AccessRules, BTreeSet<usize>);

fn run(steps: &[Step]) -> (Vec<Node>, Vec<Event>) {
    let mut nodes = vec![(AccessRules::default(), BTreeSet::new()); 3];
    let mut events = Vec::new();
    for &(node, what, which) in steps {
        let (theirs, their_past) = nodes[which % 3].clone();
        let (rules, past) = &mut nodes[node];
        let done = match what {
            0 => grant(rules, &[PATTERNS[which]]),
            1 => revoke(rules, node as u64, &[PATTERNS[which]]),
            _ => {
                rules.join(&theirs);
                past.extend(their_past);
                continue;
            }
        };
        if done.is_ok() {
            events.push(Event {
                is_grant: what == 0,
                pattern: PATTERNS[which].parse().unwrap(),
                past: past.clone(),
            });
            past.insert(events.len() - 1);
        }
    }
    (nodes, events)
}

proptest! {
    #[test]
    fn joining_is_associative_commutative_and_idempotent(
        steps in steps(), settings in any::<[(bool, Option<u8>); 3]>()
    ) {
        let mut nodes = run(&steps).0.into_iter().map(|(rules, _)| rules);
        let [a, b, c] = settings.map(|(enforces, rate)| {
            let mut rules = nodes.next().unwrap();
            let client = "shop".to_owned();
            let quota = rate.map(|rate| quota(rate.into(), 0));
            rules.apply(&AccessChange::Enforce(enforces), NodeId(1), 0).unwrap();
            rules.apply(&AccessChange::Limit { client, quota }, NodeId(1), 0).unwrap();
            rules
        });
        prop_assert_eq!(joined(&a, &b), joined(&b, &a));
        prop_assert_eq!(joined(&joined(&a, &b), &c), joined(&a, &joined(&b, &c)));
        prop_assert_eq!(joined(&a, &a), a);
    }

    #[test]
    fn a_grant_holds_only_if_it_has_seen_every_revocation_that_shares_a_bucket(steps in steps()) {
        let (nodes, events) = run(&steps);
        for (rules, seen) in &nodes {
            let holds = |grant: &&Event| {
                let mut concurrent = seen.difference(&grant.past).map(|&at| &events[at]);
                !concurrent.any(|other| {
                    let a = &other.pattern;
                    let b = &grant.pattern;
                    !other.is_grant && (a.includes(b) || b.includes(a))
                })
            };
            let grants = seen.iter().map(|&at| &events[at]).filter(|event| event.is_grant);
            let holding = grants.filter(holds);
            let expected: BTreeSet<_> = holding.map(|grant| grant.pattern.clone()).collect();
            let listed = rules.list().grants.into_iter().flat_map(|grant| grant.buckets);
            prop_assert_eq!(listed.collect::<BTreeSet<_>>(), expected);
        }
    }
}

#[test]
fn a_revocation_wins_over_a_later_grant_on_the_other_side_of_a_partition() {
    let mut one = AccessRules::default();
    grant(&mut one, &["carts"]).unwrap();
    let away = one.clone();
    let mut other = one.clone();
    revoke(&mut one, 1, &["carts"]).unwrap();
    revoke(&mut other, 2, &["carts"]).unwrap();
    grant(&mut other, &["carts", "c*", "users"]).unwrap();
    let mut healed = joined(&joined(&one, &other), &away);
    assert!(!reads(&healed, "carts") && reads(&healed, "users"));
    grant(&mut healed, &["carts"]).unwrap();
    assert!(
        reads(&joined(&healed, &one), "carts"),
        "a later grant holds"
    );
}

#[test]
fn a_node_with_a_restored_disk_can_still_revoke() {
    let change = AccessChange::Revoke(of_shop(&[Right::Read], &["carts"]));
    let mut current = AccessRules::default();
    let mut restored = AccessRules::default();
    current.apply(&change, NodeId(1), 1_000).unwrap();
    grant(&mut current, &["carts"]).unwrap();
    restored.apply(&change, NodeId(1), 2_000).unwrap();
    assert!(!reads(&joined(&current, &restored), "carts"));
}

#[test]
fn a_revocation_that_a_pattern_would_override_changes_nothing() {
    let mut rules = AccessRules::default();
    grant(&mut rules, &["shop-*", "shop-1", "users"]).unwrap();
    let before = rules.clone();
    for narrower in ["shop-1", "shop-2", "shop-a*"] {
        let refused = revoke(&mut rules, 1, &["users", narrower]);
        assert!(matches!(refused, Err(RuleError::Overridden { .. })));
        assert_eq!(rules, before);
    }
    assert_eq!(revoke(&mut rules, 1, &["shop-1", "shop-*"]), Ok(true));
    assert!(!reads(&rules, "shop-1") && reads(&rules, "users"));
    assert_eq!(revoke(&mut rules, 1, &["*"]), Ok(true));
    assert!(rules.list().grants.is_empty());
}

#[test]
fn full_rules_refuse_grants_but_not_revocations() {
    let mut rules = AccessRules::default();
    let names: Vec<_> = (0..MAX_RULES).map(|number| format!("b{number}")).collect();
    grant(
        &mut rules,
        &names.iter().map(String::as_str).collect::<Vec<_>>(),
    )
    .unwrap();
    assert_eq!(grant(&mut rules, &["more"]), Err(RuleError::Full));
    assert_eq!(grant(&mut rules, &["b1"]), Ok(false));
    assert_eq!(revoke(&mut rules, 1, &["more"]), Err(RuleError::Full));
    assert_eq!(revoke(&mut rules, 1, &["b1"]), Ok(true));
    assert_eq!(revoke(&mut rules, 1, &["b2*"]), Ok(true));
    assert_eq!(grant(&mut rules, &["more"]), Ok(true));
}

#[test]
fn an_incomplete_grant_is_refused() {
    let nameless = Grant {
        client: "client/shop".to_owned(),
        ..of_shop(&[Right::Read], &["b"])
    };
    for (grant, expected) in [
        (of_shop(&[], &["b"]), "no right"),
        (
            of_shop(&[Right::Monitor, Right::Write], &[]),
            "`write` needs",
        ),
        (of_shop(&[Right::Monitor], &["b"]), "whole cluster"),
        (nameless, "after `client/`"),
    ] {
        let refused = AccessRules::default().apply(&AccessChange::Grant(grant), NodeId(1), 0);
        assert!(refused.unwrap_err().to_string().contains(expected));
    }
}

fn quota(requests_per_second: u64, bytes_per_second: u64) -> Quota {
    Quota {
        requests_per_second,
        bytes_per_second,
    }
}

fn at(milliseconds: u64) -> Time {
    Time::at(Duration::from_millis(milliseconds))
}

fn client(name: &str) -> Role {
    Role::Client(name.to_owned())
}

#[test]
fn a_clients_own_quota_replaces_that_of_every_client() {
    let mut rules = AccessRules::default();
    for (client, quota) in [("*", quota(5, 0)), ("a", quota(0, 9)), ("b", quota(0, 0))] {
        let client = client.to_owned();
        let quota = Some(quota);
        let change = AccessChange::Limit { client, quota };
        assert_eq!(rules.apply(&change, NodeId(1), 0), Ok(true));
    }
    let expected = [Some(quota(0, 9)), None, Some(quota(5, 0))];
    assert_eq!(["a", "b", "c"].map(|name| rules.quota(name)), expected);
}

#[test]
fn no_quota_holds_up_the_renewal_or_release_of_a_lease() {
    let mut rules = AccessRules::default();
    let roles = Roles::new();
    let change = AccessChange::Limit {
        client: "*".to_owned(),
        quota: Some(quota(1, 0)),
    };
    assert_eq!(rules.apply(&change, NodeId(1), 0), Ok(true));
    let policy = Policy {
        rules: &rules,
        roles: &roles,
    };
    let has_quota = |action| {
        let request = Request::Strong(StrongRequest {
            bucket: "jobs".to_owned(),
            key: Key::new("nightly", ""),
            action: StrongAction::Lease(action),
            operation: OperationId {
                client: (1, 0),
                sequence: 1,
            },
            age_ms: 0,
            timeout_ms: 1_000,
        });
        policy
            .decide(&Requester::anonymous(), &request)
            .quota
            .is_some()
    };
    let actions = [LeaseAction::Renew, LeaseAction::Release, LeaseAction::Show];
    assert_eq!(actions.map(has_quota), [false, false, true]);
}

#[test]
fn a_client_gets_its_rate_and_a_burst_of_one_second() {
    let mut quotas = Quotas::default();
    let limit = quota(100, 0);
    let mut admit = |ms, name| quotas.admit(at(ms), &client(name), limit, 1_000_000);
    let admitted = (0..30_000).filter(|&ms| admit(ms, "batch").is_ok());
    assert_eq!(admitted.count(), 30 * 100 + 99);
    assert_eq!(admit(29_999, "batch"), Err(Duration::from_millis(1)));
    assert_eq!(admit(29_999, "shop"), Ok(()));
    assert_eq!(admit(30_000, "batch"), Ok(()));
}

#[test]
fn a_large_response_passes_and_is_paid_for_until_the_quota_changes() {
    let mut quotas = Quotas::default();
    let limit = quota(0, 1_000);
    let batch = client("batch");
    assert_eq!(quotas.admit(at(0), &batch, limit, 500), Ok(()));
    quotas.count_response(at(0), &batch, limit, 60_000);
    let wait = quotas.admit(at(20_000), &batch, limit, 1);
    assert_eq!(wait, Err(Duration::from_millis(39_500)));
    assert_eq!(quotas.admit(at(20_000), &batch, quota(0, 2_000), 1), Ok(()));
}

#[test]
fn the_audit_lists_what_is_still_missing_within_its_limit() {
    let mut refusals = Refusals::default();
    let mut rules = AccessRules::default();
    let from = ([127, 0, 0, 1], 1).into();
    let mut record = |who: &str, bucket: &str| {
        let lack = Lack::Rights([Right::Read][..].into(), Some(bucket));
        refusals.record(at(0), &client(who), from, "read", &lack);
    };
    (0..MAX_AUDITED_OF_CLIENT + 7).for_each(|number| record("shop", &format!("b{number}")));
    record("other", "b0");
    record("other", "b0");
    grant(&mut rules, &["b*"]).unwrap();
    let rules = &rules;
    let roles = &Roles::new();
    let audit = refusals.audit(at(5), Policy { rules, roles });
    let [missing] = &audit.missing[..] else {
        panic!("{audit:?}")
    };
    assert_eq!((&missing.who, missing.requests), (&client("other"), 2));
    assert_eq!((missing.age_ms, audit.omitted), (5, 7));
}

#[test]
fn a_flood_of_refusals_is_cut_short_and_hides_no_other_client() {
    let mut refusals = Refusals::default();
    let logged = (0..1_000).filter_map(|_| refusals.admit_to_log(at(0), &client("flood")));
    assert_eq!(logged.count(), 100);
    assert_eq!(refusals.admit_to_log(at(0), &client("shop")), Some(0));
    assert_eq!(
        refusals.admit_to_log(at(1_000), &client("flood")),
        Some(900)
    );
}
