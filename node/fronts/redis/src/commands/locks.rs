//! Recognises locks. Redis has no command for them, so this goes by what libraries send.

use std::ops::Range;

use bytes::Bytes;

use super::{Call, Command, Work, Writes, strings};

/// How sure it is that a call takes a lock.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LockSign {
    /// The name of the key says so. Has the option of the front that makes the key strong.
    Named(String),
    /// The call stores a random token that expires, if the key is missing. A cache may do that too.
    Token,
}

impl Call {
    /// Returns why this call of `command` seems to take a lock, if it does.
    pub(crate) fn lock_sign(&self, command: &Command) -> Option<LockSign> {
        let may_take = self.writes == Writes::Conditional
            && match command.name {
                "GETDEL" | "GETEX" => false,
                "SET" => !strings::needs_old_value(&self.words),
                _ => true,
            };
        if !may_take {
            return None;
        }
        let named = option_for_lock(&self.key).map(LockSign::Named);
        named.or_else(|| strings::sets_token(&self.words).then_some(LockSign::Token))
    }

    /// Returns whether the call takes one of Redisson's locks. Their scripts differ between kinds
    /// and versions, but all keep the holder in a hash that expires, and name it in the same way.
    pub(crate) fn takes_lock_of_redisson(&self) -> bool {
        let Work::Script(script) = &self.work else {
            return false;
        };
        let calls = |command| script.contains(command);
        self.words.iter().any(is_thread_of_redisson)
            && (calls("'hexists'") || calls("'hget'"))
            && calls("'pexpire'")
            && calls("'pttl'")
    }
}

/// Returns the option that makes a key strong, if its name says that it is a lock. The option shows
/// no other part of the key, because refusals are logged, and keys hold session ids.
pub(crate) fn option_for_lock(key: &[u8]) -> Option<String> {
    let is_lock = |word: &Range<usize>| {
        let is_it = |name: &&str| key[word.clone()].eq_ignore_ascii_case(name.as_bytes());
        LOCK_WORDS.iter().any(is_it)
    };
    let word = words(key).find(is_lock)?;
    let is_separator = |at: &usize| key.get(*at).is_some_and(|byte| b":_-./".contains(byte));
    let start = word.start.checked_sub(1).filter(is_separator);
    let start = start.unwrap_or(word.start);
    let end = word.end + usize::from(is_separator(&word.end));
    let text = String::from_utf8_lossy(&key[start..end]);
    Some(match (word.start == 0, end == key.len()) {
        (true, _) => format!("--strong {text}"),
        (false, true) => format!("--strong-pattern '*{text}'"),
        (false, false) => format!("--strong-pattern '*{text}*'"),
    })
}

/// Finds the words of a key: `job`, `Lock` and `eu` in `jobLock7:eu`. A part with digits among its
/// letters is a random id, which may spell anything by chance.
fn words(key: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut next_part = 0;
    let parts = key.split(|byte| !byte.is_ascii_alphanumeric());
    parts.flat_map(move |part| {
        let mut at = next_part;
        next_part += part.len() + 1;
        let letters = part.iter().take_while(|byte| byte.is_ascii_alphabetic());
        let (letters, rest) = part.split_at(letters.count());
        let is_name = rest.iter().all(u8::is_ascii_digit);
        let words = letters.chunk_by(|a, b| a.is_ascii_uppercase() || b.is_ascii_lowercase());
        words.filter(move |_| is_name).map(move |word| {
            at += word.len();
            at - word.len()..at
        })
    })
}

/// Redisson names a holder `UUID:THREAD`, and the holder of a write lock `UUID:THREAD:write`.
fn is_thread_of_redisson(word: &Bytes) -> bool {
    let word = word.strip_suffix(b":write").unwrap_or(word);
    let Some((client, [b':', thread @ ..])) = word.split_at_checked(UUID_LENGTH) else {
        return false;
    };
    let is_in_uuid = |byte: &u8| byte.is_ascii_hexdigit() || *byte == b'-';
    client.iter().all(is_in_uuid) && thread.iter().all(u8::is_ascii_digit)
}

pub(crate) const NO_REDISSON: &str = "Redisson renews and releases its locks with scripts on \
    several keys, so the lock was not taken: use a lock on one key, such as SET NX";
const LOCK_WORDS: [&str; 5] = ["lock", "locks", "redlock", "mutex", "semaphore"];
const UUID_LENGTH: usize = 36;

#[cfg(test)]
mod tests {
    use super::option_for_lock;
    use crate::glob;

    #[test]
    fn the_option_for_a_lock_covers_its_key_and_shows_nothing_else() {
        for (key, expected) in [
            ("lock:job", "--strong lock:"),
            ("lock7", "--strong lock"),
            ("Mutex", "--strong Mutex"),
            (":1:lock:job", "--strong-pattern '*:lock:*'"),
            ("SESSION:9f3a_LOCK", "--strong-pattern '*_LOCK'"),
            ("orderLock:7", "--strong-pattern '*Lock:*'"),
            ("a'[semaphore]", "--strong-pattern '*semaphore*'"),
        ] {
            assert_eq!(option_for_lock(key.as_bytes()).unwrap(), expected);
            let pattern = match expected.strip_prefix("--strong ") {
                Some(prefix) => format!("{prefix}*"),
                None => expected.split('\'').nth(1).unwrap().to_owned(),
            };
            assert!(glob::matches(pattern.as_bytes(), key.as_bytes()), "{key}");
        }
    }

    #[test]
    fn other_words_and_random_ids_name_no_lock() {
        for key in [
            "",
            "clock:1",
            "blocks",
            "lockout:ada",
            "s:k3lock9x",
            "s:lock9x",
        ] {
            assert_eq!(option_for_lock(key.as_bytes()), None, "{key}");
        }
    }
}
