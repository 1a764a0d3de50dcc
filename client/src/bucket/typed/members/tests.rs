//! Two releases of a program change one value.

use std::collections::HashSet;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{decode_repaired, encode_over};
use crate::bucket::typed::{Codec, MessagePack};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Old {
    balance: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    mail: Option<String>,
    plan: Option<OldPlan>,
    cards: Vec<OldCard>,
    labels: HashSet<u8>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum OldPlan {
    Trial { days: u8 },
    Paid { seats: u8 },
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct OldCard {
    number: u8,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct New {
    balance: u64,
    is_blocked: bool,
    large: u128,
    #[serde(alias = "mail", skip_serializing_if = "Option::is_none")]
    email: Option<String>,
    plan: Option<NewPlan>,
    cards: Vec<NewCard>,
    labels: HashSet<u8>,
    /// Here the two names belong to two members.
    contact: Option<Contact>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum NewPlan {
    Trial {
        days: u8,
        #[serde(default)]
        coupon: u8,
    },
    Paid {
        seats: u8,
        #[serde(default)]
        coupon: u8,
    },
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct NewCard {
    number: u8,
    is_stolen: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Contact {
    email: u8,
    mail: u8,
}

fn account() -> New {
    let card = |number| NewCard {
        number,
        is_stolen: true,
    };
    New {
        balance: 5,
        is_blocked: true,
        large: u128::MAX,
        email: None,
        plan: Some(NewPlan::Trial { days: 7, coupon: 3 }),
        cards: vec![card(1), card(2), card(3)],
        labels: (0..20).collect(),
        contact: Some(Contact { email: 1, mail: 2 }),
    }
}

fn update<T: Serialize + DeserializeOwned, C: Codec>(
    stored: &mut Bytes,
    change: impl FnOnce(&mut T),
) {
    let mut value = decode_repaired::<T, C>(stored).unwrap().0;
    change(&mut value);
    *stored = (encode_over::<T, C>(std::slice::from_ref(stored), &value).unwrap()).into();
}

fn an_old_release_keeps_what_it_does_not_know<C: Codec>() {
    let mut expected = account();
    let stored = &mut Bytes::from(C::encode(&expected).unwrap());
    let mut check = |old: fn(&mut Old), new: fn(&mut New)| {
        update::<Old, C>(stored, old);
        new(&mut expected);
        assert_eq!(decode_repaired::<New, C>(stored).unwrap().0, expected);
    };
    check(|old| old.balance += 4, |new| new.balance += 4);
    check(
        |old| _ = old.labels.remove(&7),
        |new| _ = new.labels.remove(&7),
    );
    check(
        |old| old.plan = Some(OldPlan::Trial { days: 9 }),
        |new| new.plan = Some(NewPlan::Trial { days: 9, coupon: 3 }),
    );
    check(
        |old| old.plan = Some(OldPlan::Paid { seats: 2 }),
        |new| {
            new.plan = Some(NewPlan::Paid {
                seats: 2,
                coupon: 0,
            });
        },
    );
    check(|old| _ = old.cards.remove(0), |new| _ = new.cards.remove(0));
    check(
        |old| old.cards[0].number = 8,
        |new| {
            new.cards[0] = NewCard {
                number: 8,
                is_stolen: false,
            };
        },
    );
}

fn a_member_under_its_name_and_an_alias_stays_readable<C: Codec>() {
    let stored = &mut Bytes::from(C::encode(&account()).unwrap());
    let with = |email: Option<&str>| New {
        email: email.map(Into::into),
        ..account()
    };
    for new in [Some("new"), None] {
        update::<Old, C>(stored, |old| old.mail = Some("old".into()));
        update::<New, C>(stored, |account| account.email = new.map(Into::into));
        assert_eq!(C::decode::<New>(stored), Ok(with(new)));
        update::<New, C>(stored, |account| account.email = Some("name".into()));
        update::<Old, C>(stored, |old| old.mail = Some("alias".into()));
        assert!(C::decode::<New>(stored).is_err());
        assert_eq!(
            decode_repaired::<New, C>(stored).unwrap().0,
            with(Some("name"))
        );
        update::<New, C>(stored, |account| account.email = None);
        assert_eq!(C::decode::<New>(stored), Ok(with(None)));
    }
}

#[test]
fn two_releases_share_a_value_in_messagepack() {
    an_old_release_keeps_what_it_does_not_know::<MessagePack>();
    a_member_under_its_name_and_an_alias_stays_readable::<MessagePack>();
}

#[cfg(feature = "json")]
#[test]
fn two_releases_share_a_value_in_json() {
    an_old_release_keeps_what_it_does_not_know::<crate::Json>();
    a_member_under_its_name_and_an_alias_stays_readable::<crate::Json>();
}

#[test]
fn the_merge_of_siblings_keeps_the_unknown_members_of_each() {
    let siblings = [
        MessagePack::encode(&account()).unwrap().into(),
        MessagePack::encode(&Old::default()).unwrap().into(),
    ];
    let merged = encode_over::<Old, MessagePack>(&siblings, &Old::default()).unwrap();
    let merged: New = MessagePack::decode(&merged).unwrap();
    assert!(merged.is_blocked && merged.balance == 0 && merged.cards.is_empty());
}

#[test]
fn a_default_is_stored_only_if_it_is_generated() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Token {
        balance: u64,
        #[serde(default = "random")]
        id: u64,
    }
    fn random() -> u64 {
        fastrand::u64(..)
    }
    let stored = &mut Bytes::from(MessagePack::encode(&NewCard::default()).unwrap());
    update::<Old, MessagePack>(stored, |old| old.balance = 1);
    assert!(!stored.windows(5).any(|name| name == b"cards"));
    let mut id = 0;
    update::<Token, MessagePack>(stored, |token| id = token.id);
    assert_eq!(MessagePack::decode(stored), Ok(Token { balance: 1, id }));
    assert!(stored.windows(6).any(|name| name == b"number"));
}
