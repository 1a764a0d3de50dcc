<?php

// Symfony's cache, locks, rate limiter and semaphore.

declare(strict_types=1);

use Psr\Log\AbstractLogger;
use Symfony\Component\Cache\Adapter\RedisAdapter;
use Symfony\Component\Cache\Adapter\RedisTagAwareAdapter;
use Symfony\Component\Cache\Adapter\TagAwareAdapter;
use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Lock\Store\RedisStore as LockStore;
use Symfony\Component\RateLimiter\RateLimiterFactory;
use Symfony\Component\RateLimiter\Storage\CacheStorage;
use Symfony\Component\Semaphore\SemaphoreFactory;
use Symfony\Component\Semaphore\Store\RedisStore as SemaphoreStore;

require_once 'Symfony/Component/Cache/autoload.php';
require_once 'Symfony/Component/Lock/autoload.php';
require_once 'Symfony/Component/RateLimiter/autoload.php';
require_once 'Symfony/Component/Semaphore/autoload.php';

function symfonyCache(): void
{
    [$first, $second] = array_map(symfonyPool(...), URLS);
    same('computed', $first->get('page', fn () => 'computed'), 'a miss');
    same('computed', $second->get('page', fn () => 'computed again'), 'a hit');
    $first->saveDeferred($first->getItem('a')->set(1)->expiresAfter(600));
    $first->saveDeferred($first->getItem('b')->set(2));
    same(true, $first->commit(), 'commit');
    $items = iterator_to_array($second->getItems(['a', 'b', 'c']));
    same(['a' => 1, 'b' => 2, 'c' => null], array_map(fn ($item) => $item->get(), $items), 'items');
    same(true, $second->deleteItems(['a', 'b']), 'deleteItems');
    same(false, $first->hasItem('a'), 'a deleted item');
    same(true, $first->clear(), 'clear');
    same(false, $second->hasItem('page'), 'an item after clear');
}

/** The replacement for RedisTagAwareAdapter, which keeps a version for each tag. */
function symfonyTagAwareAdapter(): void
{
    // Each adapter remembers versions for a moment, so every step gets a new one.
    $cache = fn (int $front) => new TagAwareAdapter(symfonyPool(URLS[$front]));
    $writer = $cache(0);
    same(true, $writer->save($writer->getItem('ada')->set(1)->tag('authors')), 'save');
    same(true, $writer->save($writer->getItem('frida')->set(2)->tag('artists')), 'save');
    same(1, $cache(1)->getItem('ada')->get(), 'a tagged item');
    same(true, $cache(1)->invalidateTags(['authors']), 'invalidateTags');
    same(null, $cache(0)->getItem('ada')->get(), 'an invalidated item');
    same(2, $cache(0)->getItem('frida')->get(), 'an item with another tag');
}

function symfonyLock(): void
{
    [$first, $second] = array_map(fn ($url) => symfonyLocks($url)->createLock('lock:pdf'), URLS);
    same(true, $first->acquire(), 'a free lock');
    same(false, $second->acquire(), 'a held lock');
    $first->refresh();
    same([true, false], [$first->isAcquired(), $second->isAcquired()], 'holders');
    $first->release();
    checkExclusion('symfony-reports', function (string $url) {
        $lock = symfonyLocks($url)->createLock('lock:pdf');
        return function (callable $action) use ($lock) {
            $lock->acquire(blocking: true);
            $action();
            $lock->release();
        };
    });
}

function symfonyReadLock(): void
{
    [$first, $second] = array_map(fn ($url) => symfonyLocks($url)->createLock('lock:book'), URLS);
    same([true, true], [$first->acquireRead(), $second->acquireRead()], 'two readers');
    same(false, $first->acquire(), 'a writer beside a reader');
    $second->release();
    same(true, $first->acquire(), 'a writer alone');
    same(false, $second->acquireRead(), 'a reader beside a writer');
    $first->release();
}

/** It reads and writes the cache under a lock, whose name begins with the limiter's id. */
function symfonyRateLimiter(): void
{
    $config = ['id' => 'api', 'policy' => 'fixed_window', 'limit' => LIMIT, 'interval' => '1 day'];
    $passed = countPassed(function (string $url) use ($config) {
        $storage = new CacheStorage(symfonyPool($url));
        $factory = new RateLimiterFactory($config, $storage, symfonyLocks($url));
        return fn () => $factory->create('ada')->consume()->isAccepted();
    });
    same(LIMIT, $passed, 'passed requests');
}

/** Its script deletes the keys that it finds in a set. Symfony's caches log and return false. */
function symfonyRedisTagAwareAdapterIsRefused(): void
{
    $log = new class extends AbstractLogger {
        public array $errors = [];

        public function log($level, $message, array $context = []): void
        {
            $this->errors[] = $context['exception'] ?? new Exception($message);
        }
    };
    $cache = new RedisTagAwareAdapter(RedisAdapter::createConnection(URLS[0]), 'tagged');
    $cache->setLogger($log);
    same(true, $cache->save($cache->getItem('ada')->set(1)->tag('authors')), 'save');
    $invalidated = $cache->invalidateTags(['authors']);
    if (isStarling()) {
        same([false, 1], [$invalidated, count($log->errors)], 'invalidateTags, and its errors');
        isRefusal($log->errors[0]);
    } else {
        same([true, false], [$invalidated, $cache->hasItem('ada')], 'invalidateTags, and the item');
    }
}

/** Its script derives two more keys from the one that it declares. */
function symfonySemaphoreIsRefused(): void
{
    $factory = new SemaphoreFactory(new SemaphoreStore(RedisAdapter::createConnection(URLS[0])));
    $semaphore = $factory->createSemaphore('printers', 3);
    if (isStarling()) {
        throwsRefusal($semaphore->acquire(...));
    } else {
        same(true, $semaphore->acquire(), 'a free semaphore');
    }
}

function symfonyPool(string $url): RedisAdapter
{
    return new RedisAdapter(RedisAdapter::createConnection($url), 'symfony');
}

function symfonyLocks(string $url): LockFactory
{
    return new LockFactory(new LockStore(RedisAdapter::createConnection($url)));
}
