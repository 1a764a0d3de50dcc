#!/usr/bin/env bash
# `run.sh install` installs Debian's Ruby libraries and lints this folder.
# `run.sh URL1 URL2` runs them against two fronts that were started with `front-options`.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

if [ "$*" != install ]; then
    exec timeout 600 ruby checks.rb "$@"
fi

packages=(
    rubocop ruby ruby-activesupport ruby-rack-attack ruby-redis ruby-redis-rack
)
if [ "$(dpkg-query --show --showformat '${db:Status-Status}\n' "${packages[@]}" 2>/dev/null |
    grep -cx installed)" != "${#packages[@]}" ]; then
    apt=(env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=600)
    [ "$(id -u)" = 0 ] || apt=(sudo "${apt[@]}")
    "${apt[@]}" update
    "${apt[@]}" install --no-install-recommends "${packages[@]}"
fi

rubocop --cache false --format quiet
