//! The commands that are not in the [table](super::table), and why.

use crate::resp::Reply;

/// Returns the error for a name in upper case. It begins with `ERR` only if Redis does not know
/// the command either, or if clients try it when they connect.
pub(super) fn unknown(name: &str) -> Reply {
    let message = format!("unknown command '{name}': {}", why_refused(name));
    // The commands of modules have names such as `JSON.GET`.
    match reason(name, &REFUSED).is_some() || name.contains('.') {
        true => Reply::unsupported(message),
        false => Reply::error(message),
    }
}

pub(crate) fn why_refused(name: &str) -> &'static str {
    (reason(name, &REFUSED).or_else(|| reason(name, &PROBES))).unwrap_or(NOT_LISTED)
}

fn reason(name: &str, groups: &[(&str, &'static str)]) -> Option<&'static str> {
    let has_name = |names: &str| names.split_whitespace().any(|known| known == name);
    groups
        .iter()
        .find(|(names, _)| has_name(names))
        .map(|it| it.1)
}

const NOT_LISTED: &str = "Starling supports only the commands that COMMAND LIST shows";

const PROBES: [(&str, &str); 1] = [(
    "ASKING CLUSTER READWRITE SENTINEL",
    "the front is one standalone server: turn off the client's cluster or sentinel mode",
)];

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
        "ACL BGREWRITEAOF BGSAVE CLUSTERSCAN DEBUG DELEX DELIFEQ DIGEST DUMP \
         EVALSHA_RO EVAL_RO FAILOVER FCALL FCALL_RO FLUSHALL FUNCTION HEXPIRE HEXPIREAT \
         HEXPIRETIME HGETDEL HGETEX HPERSIST HPEXPIRE HPEXPIREAT HPEXPIRETIME HPTTL HRANDFIELD \
         HSETEX HTTL LASTSAVE LINSERT LOLWUT LPOS LPUSHX LSET MEMORY MIGRATE MONITOR \
         OBJECT PSYNC RANDOMKEY REPLCONF REPLICAOF RESET RESTORE RESTORE-ASKING RPUSHX SAVE \
         SETRANGE SHUTDOWN SLAVEOF SORT SORT_RO SRANDMEMBER SUBSTR SYNC TOUCH WAIT \
         WAITAOF ZRANDMEMBER",
        NOT_LISTED,
    ),
];
