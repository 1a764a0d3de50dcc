//! The commands that are not in the [table](super::table), and why.

use crate::resp::Reply;

/// Returns the error for a name in upper case. It begins with `ERR` only if Redis does not know
/// the command either, or if clients try it when they connect.
pub(super) fn unknown(name: &str) -> Reply {
    let is_among = |names: &str| names.split_whitespace().any(|known| known == name);
    let reason = |groups: &[(&str, &'static str)]| {
        let group = groups.iter().find(|(names, _)| is_among(names));
        group.map(|(_, why)| *why)
    };
    let message = |why| format!("unknown command '{name}': {why}");
    // The commands of modules have names such as `JSON.GET`.
    match reason(&REFUSED).or_else(|| name.contains('.').then_some(NOT_LISTED)) {
        Some(why) => Reply::unsupported(message(why)),
        None => Reply::error(message(reason(&PROBES).unwrap_or(NOT_LISTED))),
    }
}

const NOT_LISTED: &str = "Starling supports only the commands that COMMAND LIST shows";

const PROBES: [(&str, &str); 2] = [
    (
        "ASKING CLUSTER READWRITE SENTINEL",
        "the front is one standalone server: turn off the client's cluster or sentinel mode",
    ),
    ("CONFIG MODULE ROLE", NOT_LISTED),
];

const REFUSED: [(&str, &str); 5] = [
    (
        "PSUBSCRIBE PUBLISH PUBSUB PUNSUBSCRIBE SPUBLISH SSUBSCRIBE SUBSCRIBE SUNSUBSCRIBE \
         UNSUBSCRIBE",
        "there is no pub/sub, because no one server sees all messages: keep that in Valkey",
    ),
    (
        "BLMOVE BLMPOP BLPOP BRPOP BRPOPLPUSH BZMPOP BZPOPMAX BZPOPMIN LMOVE LMPOP LPOP RPOP \
         RPOPLPUSH SPOP XACK XACKDEL XADD XAUTOCLAIM XCLAIM XDEL XDELEX XGROUP XINFO XLEN \
         XPENDING XRANGE XREAD XREADGROUP XREVRANGE XSETID XTRIM ZMPOP ZPOPMAX ZPOPMIN",
        "pops, blocking commands and streams need one order of all writes: keep queues in Valkey",
    ),
    (
        "BITCOUNT BITFIELD BITFIELD_RO BITOP BITPOS GEOADD GEODIST GEOHASH GEOPOS GEORADIUS \
         GEORADIUSBYMEMBER GEORADIUSBYMEMBER_RO GEORADIUS_RO GEOSEARCH GEOSEARCHSTORE GETBIT \
         HINCRBYFLOAT INCRBYFLOAT PFADD PFCOUNT PFDEBUG PFMERGE PFSELFTEST SETBIT ZINCRBY",
        "floats, bits, HyperLogLogs and geographic indexes are not supported",
    ),
    (
        "COPY LCS MOVE MSETEX MSETNX RENAMENX SDIFF SDIFFSTORE SINTER SINTERCARD \
         SINTERSTORE SMOVE SUNION SUNIONSTORE SWAPDB ZDIFF ZDIFFSTORE ZINTER ZINTERCARD \
         ZINTERSTORE ZRANGESTORE ZUNION ZUNIONSTORE",
        "a command cannot be atomic over several keys, which are on different nodes",
    ),
    (
        "ACL BGREWRITEAOF BGSAVE CLUSTERSCAN COMMANDLOG DEBUG DELEX DELIFEQ DIGEST DUMP \
         EVALSHA_RO EVAL_RO FAILOVER FCALL FCALL_RO FLUSHALL FUNCTION HEXPIRE HEXPIREAT \
         HEXPIRETIME HGETDEL HGETEX HPERSIST HPEXPIRE HPEXPIREAT HPEXPIRETIME HPTTL HRANDFIELD \
         HSETEX HTTL LASTSAVE LATENCY LINSERT LOLWUT LPOS LPUSHX LSET MEMORY MIGRATE MONITOR \
         OBJECT PSYNC RANDOMKEY REPLCONF REPLICAOF RESET RESTORE RESTORE-ASKING RPUSHX SAVE \
         SETRANGE SHUTDOWN SLAVEOF SLOWLOG SORT SORT_RO SRANDMEMBER SUBSTR SYNC TOUCH WAIT \
         WAITAOF ZRANDMEMBER",
        NOT_LISTED,
    ),
];
