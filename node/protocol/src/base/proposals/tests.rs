//! The encoding of claims and proposals, and the rules of terms and lineages.

use super::{AcceptedLoss, Ballot, Claim, Contender, Content, Lineage, Proposal, Queue, has_value};
use crdt::OpId;

#[test]
fn a_proposal_survives_a_round_trip_but_not_truncation() {
    let contender = Contender {
        id: OpId {
            client: 7,
            sequence: 8,
        },
        ttl_ms: 15_000,
        note: "host-a".to_owned(),
        renewal: 99,
    };
    let lease = Content::Lease(Queue(vec![contender]));
    for content in [
        Content::None,
        Content::Value("".into()),
        Content::Value("v".into()),
        lease,
    ] {
        let mut proposal = Proposal {
            ballot: Ballot::new(2, 5),
            version: 9,
            content,
            ..Proposal::default()
        };
        assert!(proposal.lineage.push(proposal.ballot, 1_000));
        let body = proposal.encode();
        assert_eq!(has_value(&body), proposal.value().is_some());
        assert_eq!(Proposal::decode(&body), Ok(proposal));
        for length in 0..body.len() {
            assert!(Proposal::decode(&body.slice(..length)).is_err());
        }
    }
}

#[test]
fn a_lineage_has_the_ballots_up_to_the_last_one_of_each_term_until_they_are_old() {
    let mut lineage = Lineage::default();
    for (term, sequence, at_ms) in [(1, 1, 10), (1, 4, 20), (3, 2, 30)] {
        assert!(lineage.push(Ballot::new(term, sequence), at_ms));
    }
    let asked = [(1, 1), (1, 4), (1, 5), (2, 1), (3, 2)];
    let found = |lineage: &Lineage| asked.map(|(term, at)| lineage.contains(Ballot::new(term, at)));
    assert_eq!(found(&lineage), [true, true, false, false, true]);
    for (term, ms) in [(1, 21), (4, 20)] {
        lineage.forget_before(term, ms);
        assert_eq!(found(&lineage), [true, true, false, false, true]);
    }
    lineage.forget_before(4, 21);
    assert_eq!(found(&lineage), [false, false, false, false, true]);
    assert!(
        !(4..2_000).all(|term| lineage.push(Ballot::new(term, 1), 30)),
        "it has a limit"
    );
}

#[test]
fn terms_grow_after_each_accepted_loss_even_from_the_same_backup() {
    let claim = Claim { term: 7 };
    let never = AcceptedLoss::default();
    let now_ms = 1_700_000_000_000;
    assert_eq!(claim.next(never.least_term()).term, 8);
    let first = never.renewed(now_ms);
    let second = never.renewed(now_ms + 60_000);
    let after = claim.next(first.least_term());
    assert_eq!(Claim::decode(&after.encode()), Ok(after));
    assert!(
        claim.next(never.least_term()) < after
            && after.next(first.least_term()) < claim.next(second.least_term())
    );
    assert!(first.covers(claim, now_ms + 60_000) && !never.covers(claim, now_ms));
    assert!(!first.covers(after, now_ms) && !first.covers(claim, now_ms + 3_600_000));
}
