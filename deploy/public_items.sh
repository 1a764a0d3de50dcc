#!/usr/bin/env bash
# Checks that the client library still has the public items of earlier releases. Programs that were
# written against them must compile with every later version.
#
# client/public-items.txt has a line for each item. This script compares it with the generated
# documentation. If a signature changes so that every program still compiles, change its line.
# `deploy/public_items.sh list` prints the lines of all items; a release adds them to the file.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

documentation=${CARGO_TARGET_DIR:-target}/doc/starling

# Pages of items that are gone would stay, and those of private items.
rm -rf "$documentation"
# With the tests, cargo selects the same features as for the workspace, and reuses what it has.
cargo doc --package starling-client --package starling-tests --no-deps --locked --quiet \
    --no-default-features --features rocksdb

# Prints `Type: signature` for each method, field and variant, and each type and function itself.
# What other crates implement for every type is left out.
items() {
    local page name
    for page in "$documentation"/{,field/,wire/,transport/}{struct,enum,trait,fn,constant,type}.*.html; do
        [ -f "$page" ] || continue
        name=$(sed -E 's|[a-z]+\.([^.]+)\.html$|\1|; s|/|::|' <<<"${page#"$documentation"/}")
        awk -v name="$name" '
            BEGIN {
                RS = "</h4>|</h3>|</pre>|</code></span>"
                header = "<h[34] class=\"code-header\">|<pre class=\"rust item-decl\">"
            }
            /id="(synthetic|blanket)-implementations/ { exit }
            {
                if (/id="structfield\./) count = split($0, parts, "<code>")
                else count = split($0, parts, header)
                text = parts[count]
                gsub(/<[^>]*>/, "", text)
                gsub(/&lt;/, "<", text); gsub(/&gt;/, ">", text); gsub(/&#39;/, "\047", text)
                gsub(/&amp;/, "\\&", text); gsub(/ ⓘ/, "", text); gsub(/[ \n]+/, " ", text)
                # Fields and variants have lines of their own.
                if (text ~ /pub (struct|enum) /) sub(/ ?[{(].*/, "", text)
                # The value of a constant may change.
                if (text ~ /^pub const [A-Z]/) sub(/ = .*/, ";", text)
                # Methods without `pub` belong to traits of others, whose `impl` has a line.
                if (text ~ /^(fn|type|const) / || text ~ /Structural/) next
                if (text ~ /^impl/ && text !~ / for /) next
                if (count > 1) print name ": " text
            }' "$page"
    done | LC_ALL=C sort -u
}

if [ "${1:-}" = list ]; then
    items
    exit
fi
missing=$(items | LC_ALL=C comm -23 client/public-items.txt -)
if [ -n "$missing" ]; then
    printf 'public items: missing, or with another signature:\n%s\n' "$missing" >&2
    echo "Programs that use them may not compile any more. Keep the old item, as an alias for" >&2
    echo "instance. If every program still compiles, change the line in client/public-items.txt." >&2
    exit 1
fi
echo "public items: all $(wc -l <client/public-items.txt) of earlier releases are there"
