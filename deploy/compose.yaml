# A cluster of three nodes on one machine, to try Starling in containers:
#
#   make package
#   docker compose --file deploy/compose.yaml up --build --detach
#   docker compose --file deploy/compose.yaml exec kv-1 starling status
#
# Commands in the containers run as an admin. Any other client needs `starling access grant`.
#
# All containers share a volume with the keys of all nodes and of the authority. On separate
# machines, each node only needs its own key: see docs/production.md.
name: starling

x-starling: &starling
  image: starling
  build:
    context: ..
    dockerfile: deploy/Containerfile

x-environment: &environment
  STARLING_CLUSTER_EXPECT: 3
  STARLING_NODE_SEEDS: kv-1:7401,kv-2:7401,kv-3:7401
  STARLING_LISTEN_HTTP: 0.0.0.0:7480
  STARLING_URL: "starling://kv-1:7401,kv-2:7401,kv-3:7401/\
    ?ca=/etc/starling/ca.pem&cert=/etc/starling/client.pem&key=/etc/starling/client.key"

x-node: &node
  <<: *starling
  environment: *environment
  entrypoint: [sh, -euc]
  command:
    - >-
      STARLING_NODE_NAME=$$HOSTNAME STARLING_NODE_ZONE=$$HOSTNAME
      STARLING_TLS_CERT=/etc/starling/$$HOSTNAME.pem STARLING_TLS_KEY=/etc/starling/$$HOSTNAME.key
      exec starling server
  restart: unless-stopped
  # Time for limits.drain, and for syncing the store.
  stop_grace_period: 1m
  healthcheck:
    test:
      - CMD
      - bash
      - -c
      - >-
        exec 3<>/dev/tcp/localhost/7480 &&
        printf 'GET /readyz HTTP/1.0\r\n\r\n' >&3 && grep -q '^HTTP/1.. 200' <&3
  depends_on:
    certificates:
      condition: service_completed_successfully

services:
  # Creates an authority and certificates, once.
  certificates:
    <<: *starling
    user: root
    volumes: [etc:/etc/starling]
    entrypoint: [sh, -euc]
    command:
      - |
        cd /etc/starling
        if [ -e complete ]; then exit; fi
        rm -f *.pem *.key
        starling cert ca --directory .
        starling cert node --directory . kv-1 kv-2 kv-3
        starling cert client --directory . client --admin
        chown starling *.key
        touch complete

  kv-1:
    <<: *node
    hostname: kv-1
    volumes: [etc:/etc/starling:ro, kv-1:/var/lib/starling]
  kv-2:
    <<: *node
    hostname: kv-2
    volumes: [etc:/etc/starling:ro, kv-2:/var/lib/starling]
  kv-3:
    <<: *node
    hostname: kv-3
    volumes: [etc:/etc/starling:ro, kv-3:/var/lib/starling]

volumes:
  etc:
  kv-1:
  kv-2:
  kv-3:
