"""Recipes in Python: python3 recipes.py URL TOKEN_FILE

They show a cart, a rate limit, stock, orders, reading your own writes, a lock and a unique name.
`starling_client` is generated from the gateway's API. With `starling demo --skip-job --ready-file
demo.env` running, in the checkout:

    . ./demo.env && echo "$STARLING_TOKEN" > token
    python3 -m venv venv && . venv/bin/activate
    pip install openapi-python-client
    curl -H "Authorization: Bearer $STARLING_TOKEN" -O "$STARLING_GATEWAY_URL/v1/openapi.json"
    openapi-python-client generate --path openapi.json --meta none --output-path starling_client
    PYTHONPATH=. python3 node/fronts/gateway/examples/recipes.py "$STARLING_GATEWAY_URL" token
"""

import sys
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from io import BytesIO
from pathlib import Path
from typing import TypeVar

from starling_client import AuthenticatedClient
from starling_client.api.default import (
    acquire_lease,
    change_key,
    change_keys,
    create_bucket,
    get_key,
    put_key,
    read_keys,
    release_lease,
    renew_lease,
)
from starling_client.models import (
    Batch,
    BatchKey,
    BucketKind,
    Change,
    Changes,
    FieldKind,
    KeyExpiry,
    Lease,
    LeaseHandle,
    LeaseRequest,
    NewBucket,
    Operation,
    Problem,
    WantedKey,
    WantedKeys,
)
from starling_client.types import File

T = TypeVar("T")

# Each run has its own keys.
RUN = uuid.uuid4().hex


def ok(answer: T | Problem | None) -> T:
    if answer is None or isinstance(answer, Problem):
        raise RuntimeError(answer)
    return answer


def is_problem(answer: object, name: str) -> bool:
    return isinstance(answer, Problem) and answer.type_ == f"urn:starling:{name}"


def increment(number: int) -> Changes:
    return Changes([Change(Operation.INCREMENT, number=number)])


def cart(client: AuthenticatedClient) -> str:
    """A map with a counter for each item. Concurrent additions all count."""
    ok(create_bucket.sync("shop-baskets", client=client, body=NewBucket(kind=BucketKind.MAP)))
    for item, number in [("milk", 2), ("bread", 1), ("milk", 1)]:
        add = Change(Operation.INCREMENT, path=[item], kind=FieldKind.COUNTER, number=number)
        ok(change_key.sync("shop-baskets", RUN, client=client, body=Changes([add])))
    fields = ok(get_key.sync("shop-baskets", RUN, client=client)).contents.fields or []
    return ", ".join(f"{field.contents.number} {field.name}" for field in reversed(fields))


def rate_limit(client: AuthenticatedClient) -> str:
    """A user's first request begins a minute, and each request learns the count so far."""
    limits = NewBucket(kind=BucketKind.COUNTER, key_expiry=KeyExpiry.FIXED, ttl="1m")
    ok(create_bucket.sync("shop-limits", client=client, body=limits))

    def allows(user: str) -> bool:
        written = change_key.sync(
            "shop-limits", user, client=client, body=increment(1), return_contents=True
        )
        contents = ok(written).contents
        return bool(contents and contents.number and int(contents.number) <= 3)

    return f"{sum(allows(RUN) for _ in range(5))} of 5 requests pass"


class Lock:
    """A lease. Call `renew` between the steps of the work, a third of its ttl apart at most."""

    def __init__(self, client: AuthenticatedClient, name: str, lease: Lease, sent: float) -> None:
        self.client = client
        self.name = name
        self.handle = LeaseHandle(lease.handle)
        self.fencing_token = int(lease.fencing_token)
        self.held_until = sent + lease.valid_for_ms / 1000

    def renew(self) -> None:
        sent = time.monotonic()
        lease = ok(renew_lease.sync("shop-locks", self.name, client=self.client, body=self.handle))
        self.held_until = sent + lease.valid_for_ms / 1000


@contextmanager
def locked(client: AuthenticatedClient, name: str, wait: str) -> Iterator[Lock | None]:
    sent = time.monotonic()
    wanted = LeaseRequest(ttl="15s", wait=wait)
    answer = acquire_lease.sync("shop-locks", name, client=client, body=wanted)
    if is_problem(answer, "lease_held"):
        yield None
        return
    held = Lock(client, name, ok(answer), sent)
    try:
        yield held
    finally:
        # If this fails, the lease expires.
        release_lease.sync("shop-locks", name, client=client, body=held.handle)


def lock(client: AuthenticatedClient) -> str:
    ok(create_bucket.sync("shop-locks", client=client, body=NewBucket(kind=BucketKind.STRONG)))
    with locked(client, RUN, wait="10s") as first, locked(client, RUN, wait="100ms") as early:
        assert first is not None and early is None
        first.renew()
        assert time.monotonic() < first.held_until
    with locked(client, RUN, wait="10s") as second:
        assert second is not None and second.fencing_token > first.fencing_token
    return "the second worker waits, and gets a greater fencing token"


def orders(client: AuthenticatedClient) -> str:
    """Two keys of one customer are written together, and three are read in one request."""
    ok(create_bucket.sync("shop-orders", client=client, body=NewBucket(kind=BucketKind.REGISTER)))
    new = {"1": "two books", "3": "a lamp"}
    puts = [BatchKey(sort=sort, changes=[Change(Operation.PUT, value=new[sort])]) for sort in new]
    batch = Batch(puts)
    ok(change_keys.sync("shop-orders", RUN, client=client, body=batch, idempotency_key="checkout"))
    wanted = WantedKeys([WantedKey(RUN, sort) for sort in "123"])
    entries = ok(read_keys.sync("shop-orders", client=client, body=wanted)).entries
    return ", ".join(str((entry.contents.values or ["none"])[0]) for entry in entries)


def session(client: AuthenticatedClient) -> str:
    """A read sees the write of its session, although each waits for only one replica."""
    ok(create_bucket.sync("shop-posts", client=client, body=NewBucket(kind=BucketKind.REGISTER)))
    photo = File(BytesIO(b"a starling"))
    written = put_key.sync_detailed(
        "shop-posts", RUN, client=client, body=photo, w=1, starling_session="new"
    )
    ok(written.parsed)
    token = written.headers["starling-session"]
    read = ok(get_key.sync("shop-posts", RUN, client=client, r=1, starling_session=token))
    return str((read.contents.values or [])[0])


def name(client: AuthenticatedClient) -> str:
    """Only one user can take a name."""
    ok(create_bucket.sync("shop-users", client=client, body=NewBucket(kind=BucketKind.STRONG)))
    first, second = (
        put_key.sync("shop-users", RUN, client=client, body=File(BytesIO(user)), if_none_match="*")
        for user in [b"user-1", b"user-2"]
    )
    ok(first)
    return "taken" if is_problem(second, "not_current") else "free"


def stock(client: AuthenticatedClient) -> str:
    """A bounded counter never falls below 0, and a repeated order counts once."""
    bucket = NewBucket(kind=BucketKind.BOUNDED_COUNTER)
    ok(create_bucket.sync("shop-stock", client=client, body=bucket))
    ok(change_key.sync("shop-stock", RUN, client=client, body=increment(2)))
    sold = 0
    for order in ["order-1", "order-2", "order-3"]:
        answer = change_key.sync(
            "shop-stock", RUN, client=client, body=increment(-1), idempotency_key=order
        )
        if not is_problem(answer, "insufficient"):
            ok(answer)
            sold += 1
    return f"sold {sold} of 3"


def main(url: str, token_file: str) -> None:
    with AuthenticatedClient(url, token=Path(token_file).read_text().strip()) as client:
        for recipe in [cart, rate_limit, lock, orders, session, name, stock]:
            print(f"{recipe.__name__.replace('_', ' ')}: {recipe(client)}")


if __name__ == "__main__":
    main(*sys.argv[1:])
