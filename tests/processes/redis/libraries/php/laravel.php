<?php

// Laravel's cache, limiters and locks, with the prefixes of a new application.

declare(strict_types=1);

use Illuminate\Cache\RateLimiter;
use Illuminate\Cache\RedisStore;
use Illuminate\Cache\Repository;
use Illuminate\Redis\RedisManager;

require_once 'Illuminate/Cache/autoload.php';
require_once 'Illuminate/Redis/autoload.php';

function laravelCache(): void
{
    [$first, $second] = array_map(laravelRepository(...), URLS);
    same(true, $first->put('user', ['name' => 'Ada'], 600), 'put');
    same(['name' => 'Ada'], $second->remember('user', 600, fn () => 'computed'), 'remember');
    same(true, $first->putMany(['a' => 'one', 'b' => 'two'], 600), 'putMany');
    same(['a' => 'one', 'b' => 'two', 'c' => null], $second->many(['a', 'b', 'c']), 'many');
    same('one', $second->pull('a'), 'pull');
    same(false, $first->has('a'), 'has');

    $added = inProcesses(fn ($url) => laravelRepository($url)->add('views', 0, 600));
    same(1, count(array_filter($added)), 'winners of add');
    same(41, $first->increment('views', 41), 'increment');
    same(40, $second->decrement('views'), 'decrement');

    $first->flush();
    same(null, $second->get('user'), 'a value after flush');
}

function laravelTags(): void
{
    [$first, $second] = array_map(laravelRepository(...), URLS);
    $first->tags(['people', 'authors'])->put('ada', 'Lovelace', 600);
    $first->tags(['people', 'authors'])->forever('mary', 'Shelley');
    $first->tags(['people', 'artists'])->put('frida', 'Kahlo', 600);
    same('Lovelace', $second->tags(['people', 'authors'])->get('ada'), 'a tagged value');
    $second->tags('authors')->flush();
    same(null, $first->tags(['people', 'authors'])->get('ada'), 'a flushed value');
    same('Kahlo', $first->tags(['people', 'artists'])->get('frida'), 'a value with other tags');
    // A flush also renames the tag, which would hide values that it failed to delete.
    $redis = connect(URLS[0]);
    same([[], []], [$redis->keys('laravel*:ada'), $redis->keys('laravel*:mary')], 'flushed keys');
}

function laravelRateLimiter(): void
{
    [$first, $second] = array_map(fn ($url) => new RateLimiter(laravelRepository($url)), URLS);
    // Laravel can reset the count if the first hits of a window overlap, also at Redis.
    same(1, $first->hit('api', 600), 'the first hit');
    $passed = countPassed(function (string $url) {
        $limiter = new RateLimiter(laravelRepository($url));
        return fn () => $limiter->hit('api', 600) <= LIMIT;
    });
    same(LIMIT, 1 + $passed, 'passed hits');
    same(1 + WORKERS * ROUNDS, (int) $second->attempts('api'), 'counted hits');

    // `attempt` checks before it counts, so it is exact only for one call at a time.
    $attempt = fn ($number) => [$first, $second][$number % 2]->attempt('login', 5, fn () => 1, 600);
    same(5, count(array_filter(array_map($attempt, range(1, 12)))), 'passed attempts');
    $first->clear('login');
    same(false, $second->tooManyAttempts('login', 5), 'a cleared limit');
}

function laravelThrottle(): void
{
    $create = function (string $url) {
        $throttle = laravelRedis($url)->throttle('jobs')->allow(LIMIT)->every(600)->block(0);
        return fn () => $throttle->then(fn () => true, fn () => false);
    };
    // A call that read its clock before the window began would reset it, also at Redis.
    same(true, $create(URLS[0])(), 'the first job');
    same(LIMIT, 1 + countPassed($create), 'passed jobs');
}

function laravelLock(): void
{
    [$first, $second] = array_map(laravelRepository(...), URLS);
    $lock = $first->lock('lock:report', 600);
    same(true, $lock->get(), 'a free lock');
    same(false, $second->lock('lock:report', 600)->get(), 'a held lock');
    same(false, $second->lock('lock:report', 600)->release(), 'a release by another owner');
    same(true, $second->restoreLock('lock:report', $lock->owner())->release(), 'a release');
    checkExclusion('laravel-reports', function (string $url) {
        $cache = laravelRepository($url);
        return fn ($action) => $cache->lock('lock:report', 600)->block(600, $action);
    });
}

/** Its script has one key for each place. */
function laravelFunnelIsRefused(): void
{
    $funnel = laravelRedis(URLS[0])->funnel('imports')->limit(3)->block(0);
    $run = fn () => $funnel->then(fn () => 'ran', fn () => 'full');
    if (isStarling()) {
        throwsRefusal($run);
    } else {
        same('ran', $run(), 'the result of the funnel');
    }
}

function laravelRedis(string $url): RedisManager
{
    $config = ['options' => ['prefix' => 'laravel_database_'], 'default' => ['url' => $url]];
    return new RedisManager(null, 'phpredis', $config);
}

function laravelRepository(string $url): Repository
{
    return new Repository(new RedisStore(laravelRedis($url), 'laravel_cache'));
}
