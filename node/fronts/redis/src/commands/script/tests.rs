//! Compares pattern matching with Lua's own, and tests the sandbox's additions. The oracle compares
//! the rest with Valkey.

use bytes::Bytes;
use mlua::Lua;

use super::Script;
use crate::entry::Entry;
use crate::resp::Reply;

fn run(source: &str, words: &[&str]) -> Reply {
    let words = Vec::from_iter(words.iter().map(|&word| Bytes::from(word.to_owned())));
    let script = Script::new(source.as_bytes()).unwrap();
    script.run(Some(&"k".into()), &words, &mut Entry::default())
}

#[test]
fn random_patterns_match_as_in_lua() {
    let source = "
        local s, p, at = unpack(ARGV)
        local seen = {}
        local function note(...)
          for i = 1, select('#', ...) do seen[#seen + 1] = tostring((select(i, ...))) end
          seen[#seen + 1] = '|'
        end
        local function ended(ok, ...) if ok then note(...) else note('error') end end
        ended(pcall(string.find, s, p, at))
        ended(pcall(string.find, s, p, at, true))
        ended(pcall(string.match, s, p, at))
        ended(pcall(string.gsub, s, p, '<%0%%%1>'))
        ended(pcall(string.gsub, s, p, '%2', 2))
        ended(pcall(string.gsub, s, p, {a = 1, b = false, ab = {}}))
        ended(pcall(string.gsub, s, p, note))
        ended(pcall(function() for a, b in s:gmatch(p) do note(a, b) end end))
        return table.concat(seen, ' ')";
    let items = "a b . %d %A %s [ab] [^a] [0-9%s] []] [a-] * + - ? ^ $ (a) (.-) (%w+) () %1 %b() \
                 %f[%w] % [ %) (b*)";
    let items = Vec::from_iter(items.split(' '));
    let letters = Vec::from_iter("aaabb1 ()]^-".chars());
    let mut random = fastrand::Rng::with_seed(1);
    let lua = Lua::new();
    let original = lua.load(source).into_function().unwrap();
    for _ in 0..5_000 {
        let pattern = (0..random.u8(..6)).map(|_| items[random.usize(..items.len())]);
        let pattern = String::from_iter(pattern);
        let subject = (0..random.u8(..10)).map(|_| letters[random.usize(..letters.len())]);
        let words = [subject.collect(), pattern, random.i8(-3..12).to_string()];
        lua.globals().set("ARGV", words.to_vec()).unwrap();
        let expected: String = original.call(()).unwrap();
        let words = words.each_ref().map(String::as_str);
        assert_eq!(run(source, &words), Reply::text(expected), "{words:?}");
    }
}

#[test]
fn a_pattern_costs_what_it_does() {
    let json = format!(r#"{{"data":"{}","version": 7}}"#, "x".repeat(100_000));
    let version = run(r#"return ARGV[1]:match('"version":%s*(%d+)')"#, &[&json]);
    assert_eq!(version, Reply::text("7"));
    let endless = "return pcall(string.find, ARGV[1], '.-.-.-.-.-!')";
    assert!(run(endless, &[&json]).is_refusal());
    let deep = "return pcall(string.find, ARGV[1], ('.?'):rep(1e5))";
    assert!(run(deep, &[&json]).is_refusal());
}

#[test]
fn no_refusal_can_be_caught() {
    for call in [
        "redis.pcall('publish', 'news', 1)",
        "pcall(redis.call, 'get', 'other')",
        "xpcall(function() return cmsgpack end, type)",
        r#"pcall(cjson.decode, '"\255"')"#,
        "pcall(string.rep, ('x'):rep(1e6), 100)",
        "pcall(cjson.decode, '[' .. ('[[]],'):rep(5e5) .. '1]')",
    ] {
        assert!(run(&format!("{call} return 1"), &[]).is_refusal(), "{call}");
    }
    let own = run("return redis.error_reply('LIMIT reached')", &[]);
    assert_eq!(own, Reply::Error("LIMIT reached".to_owned()));
}

#[test]
fn random_numbers_differ_between_runs_unless_they_are_seeded() {
    let two = "return {math.random(2^30), math.random(2^30)}";
    assert_ne!(run(two, &[]), run(two, &[]));
    let seeded = format!("math.randomseed(7) {two}");
    assert_eq!(run(&seeded, &[]), run(&seeded, &[]));
}
