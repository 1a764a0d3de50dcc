import io.lettuce.core.RedisURI;
import io.lettuce.core.ScoredValue;
import io.lettuce.core.SetArgs;
import java.net.URI;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Executors;
import java.util.concurrent.locks.Lock;
import java.util.function.IntPredicate;
import java.util.stream.IntStream;
import org.redisson.Redisson;
import org.redisson.client.RedisException;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.session.data.redis.RedisSessionRepository;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.params.SetParams;

/** Checks Java libraries with their default settings. Takes the URLs of two fronts. */
public final class Checks {
    private static List<String> urls;
    private static boolean isStarling;

    public static void main(String[] arguments) {
        urls = List.of(arguments);
        try (var jedis = new Jedis(URI.create(urls.get(0)))) {
            isStarling = jedis.info().contains("server_name:starling");
        }
        var results = List.of(
            passes("Jedis", Checks::jedis),
            passes("Jedis WATCH", Checks::jedisWatch),
            passes("Lettuce", Checks::lettuce),
            passes("Lettuce WATCH", Checks::lettuceWatch),
            passes("Spring Session", Checks::springSession),
            passes("Redisson's locks are refused", Checks::redissonLocksAreRefused));
        System.exit(results.contains(false) ? 1 : 0);
    }

    private static void jedis() {
        try (var first = redis.clients.jedis.RedisClient.create(URI.create(urls.get(0)));
                var second = redis.clients.jedis.RedisClient.create(URI.create(urls.get(1)))) {
            expect(first.set("jedis:name", "ada", new SetParams().nx().ex(600)), "OK");
            expect(second.set("jedis:name", "bob", new SetParams().nx()), null);
            try (var pipeline = first.pipelined()) {
                pipeline.hset("jedis:cart", "tea", "2");
                pipeline.zadd("jedis:scores", 1.5, "ada");
                pipeline.lpush("jedis:recent", "a", "b", "c");
                pipeline.ltrim("jedis:recent", 0, 1);
            }
            try (var reads = second.multi()) {
                reads.get("jedis:name");
                reads.hgetAll("jedis:cart");
                reads.zscore("jedis:scores", "ada");
                reads.lrange("jedis:recent", 0, -1);
                expect(reads.exec(), List.of("ada", Map.of("tea", "2"), 1.5, List.of("c", "b")));
            }
        }
    }

    private static void jedisWatch() throws Exception {
        sellStock(front -> {
            try (var jedis = new Jedis(URI.create(urls.get(front)))) {
                while (true) {
                    jedis.watch("stock");
                    if (jedis.get("stock").equals("0")) {
                        return false;
                    }
                    var sale = jedis.multi();
                    sale.decr("stock");
                    if (sale.exec() != null) {
                        return true;
                    }
                }
            }
        });
    }

    private static void lettuce() {
        try (var client = io.lettuce.core.RedisClient.create()) {
            var first = client.connect(RedisURI.create(urls.get(0))).sync();
            var second = client.connect(RedisURI.create(urls.get(1))).sync();
            expect(first.set("lettuce:name", "ada", SetArgs.Builder.nx().ex(600)), "OK");
            expect(second.set("lettuce:name", "bob", SetArgs.Builder.nx()), null);
            first.hset("lettuce:cart", "tea", "2");
            first.zadd("lettuce:scores", 1.5, "ada");
            second.multi();
            second.get("lettuce:name");
            second.hgetall("lettuce:cart");
            second.zrangeWithScores("lettuce:scores", 0, -1);
            var scores = List.of(ScoredValue.just(1.5, "ada"));
            expect(second.exec().stream().toList(), List.of("ada", Map.of("tea", "2"), scores));
        }
    }

    private static void lettuceWatch() throws Exception {
        try (var client = io.lettuce.core.RedisClient.create()) {
            sellStock(front -> {
                try (var connection = client.connect(RedisURI.create(urls.get(front)))) {
                    var commands = connection.sync();
                    do {
                        commands.watch("stock");
                        if (commands.get("stock").equals("0")) {
                            return false;
                        }
                        commands.multi();
                        commands.decr("stock");
                    } while (commands.exec().wasDiscarded());
                    return true;
                }
            });
        }
    }

    private static void springSession() {
        logIn(sessionRepository(urls.get(0)), sessionRepository(urls.get(1)));
    }

    /** Builds the repository as {@code @EnableRedisHttpSession} does, which needs servlets. */
    private static RedisSessionRepository sessionRepository(String url) {
        var connections =
            new LettuceConnectionFactory(LettuceConnectionFactory.createRedisConfiguration(url));
        connections.start();
        var template = new RedisTemplate<String, Object>();
        template.setConnectionFactory(connections);
        template.setKeySerializer(RedisSerializer.string());
        template.setHashKeySerializer(RedisSerializer.string());
        template.afterPropertiesSet();
        return new RedisSessionRepository(template);
    }

    private static <S extends Session> void logIn(
            SessionRepository<S> first, SessionRepository<S> second) {
        var visitor = first.createSession();
        visitor.setAttribute("cart", "tea");
        first.save(visitor);

        var user = second.findById(visitor.getId());
        var newId = user.changeSessionId();
        user.setAttribute("name", "ada");
        second.save(user);

        expect(first.findById(visitor.getId()), null);
        var found = first.findById(newId);
        expect(found.getAttribute("cart"), "tea");
        expect(found.getAttribute("name"), "ada");
        try (var jedis = new Jedis(URI.create(urls.get(0)))) {
            expect(jedis.ttl("spring:session:sessions:" + newId) > 0, true);
        }
        first.deleteById(newId);
        expect(second.findById(newId), null);
    }

    /** Some kinds take one key, but none can be renewed or released, so none may be granted. */
    private static void redissonLocksAreRefused() {
        var config = new Config();
        config.useSingleServer().setAddress(urls.get(0));
        var redisson = Redisson.create(config);
        try {
            var locks = List.of(
                redisson.getLock("lock:plain"),
                redisson.getSpinLock("lock:spin"),
                redisson.getFairLock("lock:fair"),
                redisson.getFencedLock("lock:fenced"),
                redisson.getNonReentrantLock("lock:once"),
                redisson.getNonReentrantFairLock("lock:fair-once"),
                redisson.getMultiLock("lock:group", List.<Object>of("a", "b")),
                redisson.getReadWriteLock("lock:read").readLock(),
                redisson.getReadWriteLock("lock:write").writeLock());
            for (var lock : locks) {
                var kind = lock.getClass().getSimpleName();
                expect(Map.of(kind, isRefused(lock)), Map.of(kind, isStarling));
            }
        } finally {
            redisson.shutdown();
        }
    }

    private static boolean isRefused(Lock lock) {
        try {
            lock.tryLock();
            return false;
        } catch (RedisException error) {
            return error.getMessage().contains("UNSUPPORTED");
        } catch (IllegalMonitorStateException error) {
            // A non-reentrant lock takes any error of its script for a second acquisition.
            return true;
        }
    }

    /** Makes 40 attempts to sell one of 20 items, in four threads at both fronts. */
    private static void sellStock(IntPredicate sellAtFront) throws Exception {
        var threads = Executors.newFixedThreadPool(4);
        try (var jedis = new Jedis(URI.create(urls.get(0)))) {
            jedis.set("stock", "20");
            var attempts = IntStream.range(0, 40)
                .mapToObj(number -> threads.submit(() -> sellAtFront.test(number % 2)))
                .toList();
            var sales = 0;
            for (var attempt : attempts) {
                sales += attempt.get() ? 1 : 0;
            }
            expect(sales, 20);
            expect(jedis.get("stock"), "0");
        } finally {
            threads.shutdownNow();
        }
    }

    private static void expect(Object actual, Object expected) {
        if (!Objects.equals(actual, expected)) {
            throw new AssertionError("expected " + expected + ", got " + actual);
        }
    }

    private static boolean passes(String name, Check check) {
        try {
            check.run();
            System.out.println("ok " + name);
            return true;
        } catch (Exception | AssertionError failure) {
            System.out.println("FAILED " + name);
            failure.printStackTrace(System.out);
            return false;
        }
    }

    private interface Check {
        void run() throws Exception;
    }
}
