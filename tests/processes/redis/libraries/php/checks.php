<?php

// phpredis, Laravel and Symfony. Takes the URLs of two fronts.

declare(strict_types=1);

require __DIR__ . '/support.php';
require __DIR__ . '/phpredis.php';
require __DIR__ . '/laravel.php';
require __DIR__ . '/symfony.php';

define('URLS', array_slice($argv, 1));
same(2, count(URLS), 'URLs of fronts');

$checks = [
    phpredisWatchWithDecr(...),
    phpredisWatchWithSet(...),
    phpredisSessions(...),
    laravelCache(...),
    laravelTags(...),
    laravelRateLimiter(...),
    laravelThrottle(...),
    laravelLock(...),
    laravelFunnelIsRefused(...),
    symfonyCache(...),
    symfonyTagAwareAdapter(...),
    symfonyLock(...),
    symfonyReadLock(...),
    symfonyRateLimiter(...),
    symfonyRedisTagAwareAdapterIsRefused(...),
    symfonySemaphoreIsRefused(...),
];
$status = 0;
foreach ($checks as $check) {
    $name = (new ReflectionFunction($check))->name;
    // PHP starts no session after an `echo`, but does not notice writes to STDOUT.
    try {
        $check();
        fwrite(STDOUT, "ok $name\n");
    } catch (Throwable $error) {
        fwrite(STDOUT, "FAILED $name: $error\n");
        $status = 1;
    }
}
exit($status);
