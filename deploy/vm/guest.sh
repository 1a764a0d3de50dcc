#!/usr/bin/env bash
# The checks of `make vm`. systemd runs this script in the virtual machine at each boot, without a
# terminal. host.sh reads the output, and sets these variables:
#
#   STAGE          first, middle or last boot
#   CUTS           the number of power cuts so far
#   ACKNOWLEDGED   WRITER:COUNT,.. for the acknowledged writes of earlier boots
set -Eeuo pipefail
trap 'fail "line $LINENO of guest.sh: $BASH_COMMAND"' ERR

cluster=/home/ops/cluster
# The emulated processor is slow.
export STARLING_TIMEOUT=2m

main() {
    if [ "$STAGE" = first ]; then
        follow_production_page
        upgrade
        kill_node
        limit_memory
    else
        check_recovery
    fi
    if [ "$STAGE" = last ]; then
        check_services
        echo passed
    else
        start_writers "cut$CUTS"
        echo 'this must not survive' >"/opt/unsynced-$CUTS"
        echo 'cut the power'
    fi
    sleep infinity
}

follow_production_page() {
    say "Debian $(cat /etc/debian_version), Linux $(uname -r), $(systemctl --version | sed -n 1p)"
    apt-get install -y /opt/old/*.deb
    say "following the production page with $(starling --version)"
    useradd --create-home ops
    echo 'ops ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ops
    install -d -o starling-backup /srv/backups
    # This machine is both the workstation and the only node, and a directory stands for S3.
    {
        echo 'cd; ssh() { shift; sh -c "$*"; }'
        awk '/^```/ { is_code = /^```sh$/; next } is_code' /usr/share/doc/starling/production.md |
            sed -e 's/ kv-2.example kv-3.example//' -e 's|s3://backups/shop|/srv/backups|'
    } >/opt/production.sh
    runuser --user ops -- bash -ex -o pipefail /opt/production.sh
    await_health
    starling bucket create values --durability synced
    starling bucket create counters --kind counter --durability synced
}

upgrade() {
    local before
    start_writers upgrade
    stop_writers
    before=$(configuration)
    apt-get install -y --reinstall /opt/new/*.deb
    [ "$(configuration)" = "$before" ] || fail "the upgrade has changed files in /etc"
    systemctl restart starling starling-gateway starling-redis
    await_health
    starling upgrade finish
    say "upgraded to $(starling --version) without a question; the configuration is unchanged"
    check_writes "$(progress)"
}

configuration() { find /etc/starling* -type f -printf '%m %u ' -exec sha256sum {} \; | sort; }

kill_node() {
    start_writers kill
    systemctl kill --signal=KILL starling
    until [ "$(systemctl show --value --property NRestarts starling)" = 1 ]; do sleep 1; done
    await_health
    stop_writers
    expect_in_log last_shutdown=ProcessCrash
    say "killed under writes, and restarted by systemd"
    check_writes "$(progress)"
}

# The limit stays for all later boots.
limit_memory() {
    systemctl set-property starling MemoryHigh=512M
    systemctl restart starling
    await_health
    expect_in_log cache=64MiB
    say "under MemoryHigh=512M, the cache takes 64 MiB"
    # The power cuts are meant for the node's files, not for those of the installation.
    sync
}

check_recovery() {
    [ ! -s "/opt/unsynced-$((CUTS - 1))" ] || fail "the power cut has lost no unsynced data"
    await_health
    expect_in_log last_shutdown=MachineCrash
    # Checks are slow, so only the last boot checks the writers of all earlier faults again.
    if [ "$STAGE" = last ]; then
        check_writes "$ACKNOWLEDGED"
    else
        check_writes "$(grep --only-matching "cut$((CUTS - 1))[abc]:[0-9]*" <<<"$ACKNOWLEDGED")"
    fi
}

check_services() {
    local redis reply
    curl --silent --show-error --fail --header "Authorization: Bearer $(<"$cluster/gateway/token")" \
        http://127.0.0.1:7490/v1/buckets/carts
    exec {redis}<>/dev/tcp/127.0.0.1/6379
    printf '%s\r\n' "AUTH $(<"$cluster/redis/token")" 'INCR visits' QUIT >&"$redis"
    reply=$(tr -d '\r\n' <&"$redis")
    [ "$reply" = +OK:1+OK ] || fail "the Redis front has answered $reply"
    systemctl start starling-backup
    export STARLING_BACKUP_KEY_FILE=$cluster/backup.key
    starling backup verify /srv/backups --read
    if reply=$(starling backup create /srv/backups 2>&1); then
        fail "root has taken a backup in the unit's repository"
    fi
    [[ $reply = *'belongs to another user'* ]] || fail "root's backup has failed with: $reply"
    say "the gateway and the Redis front answer, and the backup unit takes a backup"
}

# Starts three writers, and returns when each has had 40 acknowledgements.
start_writers() {
    local writer
    rm -rf /run/writers /run/stop-writers
    mkdir /run/writers
    for writer in "$1"{a,b,c}; do
        : >"/run/writers/$writer"
        write "$writer" &
    done
    for writer in /run/writers/*; do
        until grep --quiet --line-regexp 40 "$writer"; do
            [ "$(jobs -r | wc -l)" = 3 ] || fail "a writer has stopped before the fault"
            sleep 1
        done
    done
}

stop_writers() {
    touch /run/stop-writers
    wait
}

increment() { echo "incr counters $1 --return-value --idempotency-key $2"; }

# A put prints nothing, and an increment prints the count. Any other line ends the writer.
write() {
    local line count=0 answers shell
    seq 5000 | sed "s/.*/put values $1-& &\n$(increment "$1" '&')/" >"/run/commands-$1"
    exec {answers}< <(exec starling shell <"/run/commands-$1" 2>&1)
    shell=$!
    while read -r -u "$answers" line && [ ! -e /run/stop-writers ]; do
        if [ "$line" != $((++count)) ]; then
            say "writer $1 has stopped at write $count: $line"
            break
        fi
        echo "$count" >>"/run/writers/$1"
        echo "acknowledged $1 $count"
    done
    kill -KILL "$shell" || true
}

# Prints the acknowledged writes of the latest writers, in the form of ACKNOWLEDGED.
progress() {
    local writer
    for writer in /run/writers/*; do printf '%s:%s,' "${writer##*/}" "$(wc -l <"$writer")"; done
}

check_writes() {
    local pair writer count counted repeated total=0
    for pair in ${1//,/ }; do
        writer=${pair%:*} count=${pair#*:}
        seq --format "get values $writer-%.0f" "$count" | starling shell | diff - <(seq "$count") ||
            fail "acknowledged values of writer $writer are missing or wrong"
        counted=$(starling get counters "$writer")
        ((counted >= count)) || fail "writer $writer had $count increments, and $counted are left"
        # This also repeats the increment that was in flight, whether or not it was applied.
        repeated=$((counted + 2))
        seq --format "$(increment "$writer" %.0f)" "$repeated" | starling shell >/dev/null
        counted=$(starling get counters "$writer")
        ((counted == repeated)) || fail "$repeated increments of writer $writer count $counted times"
        total=$((total + count))
    done
    ((total > 0)) || fail "there was no write to check"
    say "all $total acknowledged puts are there, and as many increments count once when repeated"
}

await_health() {
    local deadline=$((SECONDS + 300))
    # shellcheck source=/dev/null
    . "$cluster/admin.env"
    until systemctl is-active --quiet starling && starling status; do
        ((SECONDS < deadline)) || fail "the node is not healthy after five minutes"
        sleep 3
    done
}

expect_in_log() {
    journalctl --unit starling --invocation 0 | grep --fixed-strings "$1" ||
        fail "the node has not logged '$1' since its start"
}

say() { printf '\ncheck: %s\n' "$*"; }

fail() {
    say "FAILED: $*"
    journalctl --boot --unit 'starling*' --lines 200 || true
    exit 1
}

main
