<?php

// The extension phpredis: optimistic updates, and its handler for PHP's sessions.

declare(strict_types=1);

function phpredisWatchWithDecr(): void
{
    sellStock(fn (Redis $multi) => $multi->decr('stock'));
}

function phpredisWatchWithSet(): void
{
    sellStock(fn (Redis $multi, int $stock) => $multi->set('stock', $stock - 1));
}

function sellStock(callable $takeOne): void
{
    connect(URLS[0])->set('stock', 20);
    $sales = inProcesses(function (string $url) use ($takeOne) {
        $redis = connect($url);
        $sold = 0;
        while (true) {
            // Like most programs, this one does not look at the result of WATCH.
            $redis->watch('stock');
            $stock = (int) $redis->get('stock');
            if ($stock <= 0) {
                $redis->unwatch();
                same(null, $redis->getLastError(), 'the last error');
                return $sold;
            }
            $sold += $takeOne($redis->multi(), $stock)->exec() ? 1 : 0;
        }
    });
    same(20, array_sum($sales), 'sales');
    same('0', connect(URLS[1])->get('stock'), 'the remaining stock');
}

function phpredisSessions(): void
{
    inProcesses(function (string $url) {
        configureSessions($url);
        $redis = connect($url);
        for ($round = 0; $round < ROUNDS; $round++) {
            same(true, session_start(), 'the start of the session');
            same(1, $redis->exists('PHPREDIS_SESSION:ada_LOCK'), 'locks of the session');
            $_SESSION['visits'] = ($_SESSION['visits'] ?? 0) + 1;
            session_write_close();
        }
    });
    $logOut = function (string $url) {
        configureSessions($url);
        session_start();
        same(WORKERS * ROUNDS, $_SESSION['visits'], 'visits');
        session_regenerate_id(delete_old_session: true);
        session_write_close();
        session_start();
        same(WORKERS * ROUNDS, $_SESSION['visits'], 'visits under the new id');
        session_destroy();
    };
    inProcesses($logOut, count: 1);
    same([], connect(URLS[1])->keys('PHPREDIS_SESSION:*'), 'remaining sessions and locks');
}

function configureSessions(string $url): void
{
    $parts = parse_url($url);
    $query = http_build_query(['auth' => $parts['pass'], 'database' => ltrim($parts['path'], '/')]);
    ini_set('session.save_handler', 'redis');
    ini_set('session.save_path', "tcp://{$parts['host']}:{$parts['port']}?$query");
    ini_set('redis.session.locking_enabled', '1');
    // By default, phpredis soon stops waiting and continues without the lock, also at Redis.
    ini_set('redis.session.lock_retries', '-1');
    session_id('ada');
}
