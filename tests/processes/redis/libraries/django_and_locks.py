"""Django's cache and sessions, and the lock of redis-py. Takes the URLs of two fronts."""

import sys
from concurrent.futures import ThreadPoolExecutor

import django
import redis
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import caches

urls = sys.argv[1:]
backend = "django.core.cache.backends.redis.RedisCache"
settings.configure(
    SECRET_KEY="test",
    CACHES={
        name: {"BACKEND": backend, "LOCATION": url}
        for name, url in zip(["default", "other"], urls, strict=True)
    },
)
django.setup()
cache, other = caches["default"], caches["other"]

assert cache.add("visits", 10, timeout=600)
assert not other.add("visits", 0)
assert [cache.incr("visits"), other.incr("visits", 5), cache.decr("visits")] == [11, 16, 15]
cache.set_many({"tea": {"cups": [1, 2]}, "milk": b"\xff"}, timeout=600)
assert other.get_many(["tea", "milk", "rum"]) == {"tea": {"cups": [1, 2]}, "milk": b"\xff"}
assert other.touch("tea", None)
cache.delete_many(["tea", "rum"])
assert not other.has_key("tea")
cache.clear()
assert other.get("milk") is None

session = SessionStore()
session["user"] = "ada"
session.save()
first_key = session.session_key
session.cycle_key()
settings.SESSION_CACHE_ALIAS = "other"
assert SessionStore(session.session_key)["user"] == "ada"
assert not SessionStore().exists(first_key)
last_key = session.session_key
session.flush()
assert SessionStore(last_key).get("user") is None


def add_ten(url):
    """Loses increments unless the lock excludes the other threads."""
    client = redis.Redis.from_url(url)
    for _ in range(10):
        with client.lock("lock:total", timeout=300, sleep=0.01) as lock:
            total = int(client.get("total") or 0)
            assert lock.extend(10) and lock.owned()
            client.set("total", total + 1)


with ThreadPoolExecutor() as threads:
    list(threads.map(add_ten, urls * 2))
assert redis.Redis.from_url(urls[0]).get("total") == b"40"
