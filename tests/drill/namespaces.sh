#!/bin/sh
# Runs a command beside five network namespaces n1 to n5, with the addresses 10.77.0.1 to 10.77.0.5
# and default sysctls. Linux limits how often it refuses datagrams there, but not on loopback.
# The namespaces end with the command.
#
# Usage: tests/drill/namespaces.sh COMMAND...
set -eu
if [ "$1" != --inside ]; then
    exec unshare --map-root-user --net --mount "$0" --inside "$@"
fi
shift
mount -t tmpfs tmpfs /run
ip link set lo up
ip link add hub type bridge
ip address add 10.77.0.100/24 dev hub
ip link set hub up
for node in 1 2 3 4 5; do
    ip netns add "n$node"
    ip link add "to-n$node" type veth peer name eth0 netns "n$node"
    ip link set "to-n$node" master hub up
    ip -n "n$node" address add "10.77.0.$node/24" dev eth0
    ip -n "n$node" link set eth0 up
    ip -n "n$node" link set lo up
done
exec "$@"
