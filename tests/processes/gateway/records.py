"""A script that shares the documents of a Rust service: `records.py URL TOKEN METHOD KEY [JSON]`.

It prints the response, after Python has parsed it and written it again.
"""

import json
import sys
import urllib.request

url, token, method, key, *body = sys.argv[1:]
request = urllib.request.Request(
    f"{url}/v1/buckets/scooters/keys/{key}/record",
    method=method,
    data=json.dumps(json.loads(body[0])).encode() if body else None,
    headers={"Authorization": f"Bearer {token}", "Content-Type": "application/json"},
)
direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
with direct.open(request) as response:
    print(json.dumps(json.load(response)))
