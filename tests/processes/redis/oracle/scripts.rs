//! Scripts whose replies must be those of Valkey, in both versions of the protocol.

pub(super) const SCRIPTS: &[&str] = &[
    "error({code = 7})",
    "error({ok = 'fine'})",
    "error({err = 'SOLDOUT no more'})",
    "error('plain')",
    "return limt",
    "redis.log(redis.LOG_NOTICE, 'owner', false, nil, 2) return redis.sha1hex(false)",
    "redis.set_repl(redis.REPL_ALL) return {redis.breakpoint(), redis.status_reply(false)}",
    "return {pcall(cjson.decode, 'information') or 0, pcall(cjson.decode, '[NaN') or 0}",
    "limit = 5",
    "return {redis.error_reply('one'), redis.error_reply('-TWO words'), redis.status_reply('a b')}",
    "return {1.9, -1.9, true, false, 'x', {2}, nil, 3}",
    "return {{double = 1.5}, {double = 3}, {map = {a = 1}}, {set = {a = true}}}",
    "return {{big_number = '123456789012345678901234567890'}, {double = 1 / 0}}",
    "return {verbatim_string = {format = 'txt', string = 'tea'}}",
    "redis.setresp(3) return {true, false, type(redis.call('get', KEYS[1]))}",
    "local all = {} for i, n in ipairs({0.1, 1 / 3, 1e15, 1e17, 1e19, 1e21, 1e100, 2^53, 1e-4, \
     1e-5, 1e-7, 1.5e-9, 0.00001234567, 1798673028123.9536, 12345.678901234567, -2.5, 5e-324}) do \
     redis.call('set', KEYS[1], n) all[i] = {redis.call('get', KEYS[1]), tostring(n)} end \
     return all",
    "redis.call('del', KEYS[1]) return redis.call('incrby', KEYS[1], math.ceil(-0.5))",
    "local ok, why = pcall(redis.call, 'incrby', KEYS[1], 'x') return {ok, why}",
    "return {pcall(error, {code = 7}), xpcall(function() error('x') end, type)}",
    "return {pcall(redis.call, 'nothing') or 0, type(redis.pcall('get').err)}",
    "redis.call('set', KEYS[1], 'kept') error('later')",
    "return redis.call('getdel', KEYS[1])",
    "return {redis.sha1hex(''), redis.sha1hex(12), redis.replicate_commands()}",
    "redis.log(redis.LOG_WARNING, 'tea', 1) return #redis.call('time')",
    "#!lua\nreturn redis.call('set', KEYS[1], 1)",
    "#!lua flags=no-writes,allow-oom\nreturn redis.call('get', KEYS[1])",
    "#!lua flags=no-writes\nreturn redis.call('del', KEYS[1])",
    "#!lua flags=other\nreturn 1",
    "return {bit.band(7, 12, 5), bit.bor(1, 2), bit.bxor(2^32 + 1, 3), bit.bnot(0), \
     bit.tobit(2^31), bit.lshift(1, 33), bit.rshift(-1, 28), bit.arshift(-256, 4), bit.rol(-2, 1), \
     bit.ror(1, 1), bit.bswap(258), bit.tohex(255), bit.tohex(-1, -2), bit.tobit(2.5)}",
    "return cjson.encode({1, 2.5, 1e15, 1 / 3, true, cjson.null, {}, {a = {'b'}}, {[3] = 1}})",
    r#"return cjson.encode({[1.5] = 'a"\\/\n\0\1\127é'})"#,
    "return {pcall(cjson.encode, {[20] = 1}) or 0, pcall(cjson.encode, 1 / 0) or 0, \
     pcall(cjson.encode, type) or 0, pcall(cjson.decode, '{') or 0}",
    r#"local all = cjson.decode('{"a": [1, null, "\\u00e9\\n", 1798673028123.9536]}').a
       return {#all, all[2] == cjson.null, all[3], string.format('%.17g', all[4])}"#,
    "return {('1700000000:1700000000:1700000000:5:100'):match('^(%d+):(%d+):(%d+):(%d+):(%d+)$')}",
];
