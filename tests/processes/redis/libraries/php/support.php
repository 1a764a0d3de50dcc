<?php

// Assertions, connections and concurrent processes.

declare(strict_types=1);

const WORKERS = 4;
const ROUNDS = 10;
const LIMIT = 20;

function same(mixed $expected, mixed $actual, string $what): void
{
    if ($expected !== $actual) {
        $values = array_map(json_encode(...), [$expected, $actual]);
        throw new AssertionError(sprintf('%s: expected %s, got %s', $what, ...$values));
    }
}

/** Asserts that the action throws one of Starling's own refusals, or wraps it in an exception. */
function throwsRefusal(callable $action): void
{
    try {
        $action();
    } catch (Exception $error) {
        isRefusal($error->getPrevious() ?? $error);
        return;
    }
    throw new AssertionError('no exception was thrown');
}

function isRefusal(Throwable $error): void
{
    if (!str_starts_with($error->getMessage(), 'UNSUPPORTED')) {
        throw new AssertionError('this error is not a refusal', previous: $error);
    }
}

function isStarling(): bool
{
    return (connect(URLS[0])->info()['server_name'] ?? null) === 'starling';
}

function connect(string $url): Redis
{
    $parts = parse_url($url);
    $redis = new Redis();
    $redis->connect($parts['host'], $parts['port']);
    $redis->auth($parts['pass']);
    $redis->select((int) ltrim($parts['path'], '/'));
    return $redis;
}

/** Runs `$work($url)` in several processes at both fronts, and returns their results. */
function inProcesses(callable $work, int $count = WORKERS): array
{
    $channels = [];
    for ($number = 0; $number < $count; $number++) {
        [$ours, $theirs] = stream_socket_pair(STREAM_PF_UNIX, STREAM_SOCK_STREAM, 0);
        $pid = pcntl_fork();
        if ($pid === 0) {
            runWorker($theirs, fn () => $work(URLS[$number % 2]));
        }
        fclose($theirs);
        $channels[$pid] = $ours;
    }
    // The workers begin only when all of them exist, so that they compete.
    foreach ($channels as $channel) {
        fwrite($channel, "\n");
    }
    $results = [];
    $failures = 0;
    foreach ($channels as $pid => $channel) {
        pcntl_waitpid($pid, $status);
        $failures += $status === 0 ? 0 : 1;
        $results[] = json_decode((string) fgets($channel), associative: true);
    }
    same(0, $failures, 'failed processes');
    return $results;
}

function runWorker($channel, callable $work): never
{
    try {
        fgets($channel);
        fwrite($channel, json_encode($work()) . "\n");
        exit(0);
    } catch (Throwable $error) {
        fwrite(STDERR, "$error\n");
        exit(1);
    }
}

/** Counts the attempts that pass. `$create($url)` returns the function that makes one attempt. */
function countPassed(callable $create): int
{
    return array_sum(inProcesses(function (string $url) use ($create) {
        return count(array_filter(array_map($create($url), range(1, ROUNDS))));
    }));
}

/**
 * Asserts that a lock has one holder, by increments that are lost if two of them overlap.
 * `$create($url)` returns a function that runs its argument under the lock.
 */
function checkExclusion(string $counter, callable $create): void
{
    inProcesses(function (string $url) use ($counter, $create) {
        $redis = connect($url);
        $underLock = $create($url);
        for ($round = 0; $round < ROUNDS; $round++) {
            $underLock(fn () => $redis->set($counter, (int) $redis->get($counter) + 1));
        }
    });
    same(WORKERS * ROUNDS, (int) connect(URLS[0])->get($counter), 'increments under the lock');
}
