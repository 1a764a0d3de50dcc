#!/usr/bin/env bash
# `run.sh install` fetches the Java libraries, and lints and compiles their checks.
# `run.sh URL1 URL2` runs them at two fronts.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

cache=${XDG_CACHE_HOME:-$HOME/.cache}/starling/redis-libraries/java

if [ "$*" = install ]; then
    if ! command -v mvn >/dev/null || ! javac --release 17 --version >/dev/null 2>&1; then
        apt=(env DEBIAN_FRONTEND=noninteractive apt-get --quiet)
        [ "$(id -u)" = 0 ] || apt=(sudo "${apt[@]}")
        "${apt[@]}" update
        "${apt[@]}" install --yes --no-install-recommends default-jdk-headless maven
    fi
    if ! cmp --silent pom.xml "$cache/pom.xml"; then
        mvn --quiet --batch-mode -Dmaven.repo.local="$cache/repository" \
            dependency:build-classpath -Dmdep.outputFile="$cache/classpath"
        cp pom.xml "$cache/pom.xml"
    fi
    javac -Xlint:all -Werror --release 17 -cp "$(<"$cache/classpath")" -d "$cache/classes" \
        Checks.java
elif [ $# = 2 ]; then
    # The run is too short for the optimizing compiler to pay off.
    exec java -XX:TieredStopAtLevel=1 -cp "$cache/classes:$(<"$cache/classpath")" Checks "$@"
else
    echo "Usage: run.sh install | run.sh URL1 URL2" >&2
    exit 2
fi
