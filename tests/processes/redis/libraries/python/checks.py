"""Python libraries with their default settings, and valkey-cli. Takes the URLs of two fronts."""

import os
import re
import subprocess
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Barrier, Thread, Timer
from urllib.parse import urlparse

import django
import flask
import flask_session
import limits
import redis
import requests_cache
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import caches

URLS = sys.argv[1:]
CLIENTS = [redis.Redis.from_url(url) for url in URLS]
IS_STARLING = CLIENTS[0].info().get("server_name") == "starling"
REFUSAL = re.compile(r"\b(UNSUPPORTED|LIMIT|REFUSED) ")


def django_cache():
    use_cache(caches["django-0"], caches["django-1"])


def django_sessions():
    settings.SESSION_CACHE_ALIAS = "django-0"
    session = SessionStore()
    session["user"] = "ada"
    session.save()
    first_key = session.session_key
    session.cycle_key()
    settings.SESSION_CACHE_ALIAS = "django-1"
    expect(SessionStore(session.session_key)["user"], "ada")
    assert not SessionStore().exists(first_key)
    last_key = session.session_key
    session.flush()
    expect(SessionStore(last_key).get("user"), None)


def django_redis_cache():
    cache, other = caches["django-redis-0"], caches["django-redis-1"]
    use_cache(cache, other)
    cache.set_many({"page:1": "a", "page:2": "b", "menu": "c"}, timeout=None)
    expect(other.ttl("menu"), None)
    expect(sorted(other.keys("page:*")), ["page:1", "page:2"])
    expect(other.delete_pattern("page:*"), 2)
    expect(cache.get_many(["page:1", "page:2", "menu"]), {"menu": "c"})


def django_redis_incr():
    """After an error, `incr` silently falls back to GET and SET, which loses increments."""
    caches["django-redis-0"].set("hits", 0)
    replies = race(lambda front: caches[f"django-redis-{front}"].incr("hits"))
    expect(sorted(replies), list(range(1, 41)))
    expect(caches["django-redis-1"].get("hits"), 40)


def django_redis_lock():
    use_lock(lambda front: caches[f"django-redis-{front}"].lock("lock:django", timeout=300))


def redis_py_lock():
    use_lock(lambda front: CLIENTS[front].lock("lock:redis-py", timeout=300))


def redis_py_pipeline():
    """A pipeline is a MULTI by default."""
    writes = CLIENTS[0].pipeline().set("name", "ada").hset("cart", "tea", 2).sadd("tags", "new")
    expect(writes.execute(), [True, 1, 1])
    reads = CLIENTS[1].pipeline().get("name").hgetall("cart").smembers("tags")
    replies = reads.get("nothing").exists("name").ttl("cart").execute()
    expect(replies, [b"ada", {b"tea": b"2"}, {b"new"}, None, 1, -1])


def redis_py_transaction():
    def sell(pipeline):
        if int(pipeline.get("stock")) == 0:
            return False
        pipeline.multi()
        pipeline.decr("stock")
        return True

    CLIENTS[0].set("stock", 20)
    sales = race(lambda front: CLIENTS[front].transaction(sell, "stock", value_from_callable=True))
    expect(sum(sales), 20)
    expect(CLIENTS[1].get("stock"), b"0")


def limits_fixed_window():
    use_limiter(limits.strategies.FixedWindowRateLimiter)


def limits_moving_window():
    use_limiter(limits.strategies.MovingWindowRateLimiter)


def limits_sliding_window_counter_is_refused():
    """Its script uses two keys."""
    try:
        use_limiter(limits.strategies.SlidingWindowCounterRateLimiter)
    except redis.ResponseError as error:
        assert IS_STARLING and REFUSAL.match(str(error)), error
    else:
        assert not IS_STARLING, "the limiter was not refused"


def requests_cache_responses():
    requested = []

    class Site(BaseHTTPRequestHandler):
        def do_GET(self):
            requested.append(self.path)
            self.send_response(302 if self.path == "/old" else 200)
            self.send_header("Location", "/new")
            self.end_headers()
            self.wfile.write(self.path.encode())

        def log_message(self, *_):
            pass

    site = HTTPServer(("127.0.0.1", 0), Site)
    Thread(target=site.serve_forever, daemon=True).start()
    base = f"http://127.0.0.1:{site.server_port}"
    first, second = (
        requests_cache.CachedSession(backend="redis", connection=client) for client in CLIENTS
    )
    first.trust_env = second.trust_env = False  # The site must not be reached through a proxy.
    assert not first.get(f"{base}/old").from_cache
    response = second.get(f"{base}/old")
    expect((response.from_cache, response.text), (True, "/new"))
    expect(requested, ["/old", "/new"])
    expect(len(list(second.cache.redirects.items())), 1)
    second.cache.delete(urls=[f"{base}/new"])
    assert not first.get(f"{base}/new").from_cache
    first.cache.clear()
    expect(second.cache.urls(), [])


def flask_sessions():
    def browser(client):
        app = flask.Flask(__name__)
        app.config.update(TESTING=True, SESSION_TYPE="redis", SESSION_REDIS=client)
        flask_session.Session(app)

        @app.get("/<action>")
        def handle(action):
            if action == "visit":
                flask.session["visits"] = flask.session.get("visits", 0) + 1
            elif action == "login":
                app.session_interface.regenerate(flask.session)
            elif action == "leave":
                flask.session.clear()
            return flask.jsonify(flask.session.get("visits", 0))

        return app.test_client()

    first, second = map(browser, CLIENTS)
    expect(first.get("/visit").json, 1)
    second.set_cookie("session", first.get_cookie("session").value)
    expect(second.get("/visit").json, 2)
    expect(second.get("/login").json, 2)
    expect(first.get("/look").json, 0)
    first.set_cookie("session", second.get_cookie("session").value)
    expect(first.get("/look").json, 2)
    second.get("/leave")
    expect(first.get("/look").json, 0)


def celery_is_refused():
    """Sending a task succeeds, but a worker must exit. At Valkey, it runs the task."""
    celery = [sys.executable, "-m", "celery", "--app", "tasks"]
    options = {
        "cwd": Path(__file__).parent,
        "env": os.environ | {"CELERY_BROKER_URL": URLS[0]},
        "stdout": subprocess.PIPE,
        "stderr": subprocess.STDOUT,
        "text": True,
    }
    subprocess.run([*celery, "call", "tasks.add", "--args", "[1, 2]"], check=False, **options)
    log = ""
    with subprocess.Popen([*celery, "worker", "--loglevel", "info"], **options) as worker:
        watchdog = Timer(120, worker.terminate)
        watchdog.start()
        for line in worker.stdout:
            log += line
            if "succeeded" in line:
                worker.terminate()
        watchdog.cancel()
    if IS_STARLING:
        assert "Unrecoverable error" in log and REFUSAL.search(log), log
        assert worker.returncode != 0 and "succeeded" not in log, log
    else:
        assert "succeeded" in log, log


def valkey_cli_bigkeys():
    client = CLIENTS[0]
    client.flushdb()
    client.mset({"short": "a", "long": "a" * 100})
    client.hset("fields", mapping={"a": 1, "b": 2})
    client.sadd("members", "a", "b", "c")
    client.rpush("items", "a", "b", "c", "d")
    client.zadd("scores", {"a": 1, "b": 2, "c": 3, "d": 4, "e": 5})
    url = urlparse(URLS[1])
    address = ["-h", url.hostname, "-p", str(url.port), "-n", url.path[1:]]
    environment = os.environ | {"REDISCLI_AUTH": url.password}
    report = subprocess.check_output(
        ["valkey-cli", *address, "--bigkeys"], env=environment, text=True
    )
    assert "Sampled 6 keys" in report, report
    biggest = dict(re.findall(r"^Biggest +\w+ found\W+(\w+)\W+has (\d+)", report, re.MULTILINE))
    expect(biggest, {"long": "100", "fields": "2", "members": "3", "items": "4", "scores": "5"})


def use_cache(cache, other):
    assert cache.add("visits", 10, timeout=600)
    assert not other.add("visits", 0)
    expect([cache.incr("visits"), other.incr("visits", 5), cache.decr("visits")], [11, 16, 15])
    cache.set_many({"tea": {"cups": [1, 2]}, "milk": b"\xff"}, timeout=600)
    expect(other.get_many(["tea", "milk", "rum"]), {"tea": {"cups": [1, 2]}, "milk": b"\xff"})
    assert other.touch("tea", None)
    cache.delete_many(["tea", "rum"])
    assert not other.has_key("tea")
    cache.clear()
    expect(other.get("milk"), None)


def use_lock(new_lock):
    """Loses increments unless the lock excludes the other threads."""

    def add_one(front):
        with new_lock(front) as lock:
            total = int(CLIENTS[front].get("total"))
            assert lock.extend(10) and lock.owned()
            CLIENTS[front].set("total", total + 1)

    CLIENTS[0].set("total", 0)
    race(add_one)
    expect(CLIENTS[1].get("total"), b"40")


def use_limiter(strategy):
    limiters = [strategy(limits.storage.storage_from_string(url)) for url in URLS]
    limit, user = limits.parse("15/day"), strategy.__name__
    expect(sum(race(lambda front: limiters[front].hit(limit, user))), 15)
    assert not limiters[0].test(limit, user)
    expect(limiters[1].get_window_stats(limit, user).remaining, 0)
    limiters[0].clear(limit, user)
    assert limiters[1].hit(limit, user)
    expect(limiters[0].get_window_stats(limit, user).remaining, 14)


def race(action):
    """Calls `action(front)` ten times in each of four threads, and returns the 40 results."""
    start = Barrier(4)

    def repeat(front):
        start.wait()
        return [action(front) for _ in range(10)]

    with ThreadPoolExecutor(4) as threads:
        return [result for results in threads.map(repeat, [0, 1, 0, 1]) for result in results]


def expect(actual, expected):
    assert actual == expected, f"expected {expected!r}, got {actual!r}"


def configure_django():
    backends = {
        "django": "django.core.cache.backends.redis.RedisCache",
        "django-redis": "django_redis.cache.RedisCache",
    }
    aliases = {
        f"{name}-{front}": {"BACKEND": backend, "LOCATION": url}
        for name, backend in backends.items()
        for front, url in enumerate(URLS)
    }
    settings.configure(SECRET_KEY="test", CACHES={"default": aliases["django-0"], **aliases})
    django.setup()


def passes(check):
    try:
        check()
    except Exception:  # noqa: BLE001 - the remaining checks still run
        print(f"FAILED {check.__name__}\n{traceback.format_exc()}", flush=True)
        return False
    print(f"ok {check.__name__}", flush=True)
    return True


CHECKS = [
    django_cache,
    django_sessions,
    django_redis_cache,
    django_redis_incr,
    django_redis_lock,
    redis_py_lock,
    redis_py_pipeline,
    redis_py_transaction,
    limits_fixed_window,
    limits_moving_window,
    limits_sliding_window_counter_is_refused,
    requests_cache_responses,
    flask_sessions,
    celery_is_refused,
    valkey_cli_bigkeys,
]

configure_django()
failed = [check for check in CHECKS if not passes(check)]
sys.exit(1 if failed else 0)
