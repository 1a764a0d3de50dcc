# shellcheck shell=bash
# Runs three nodes for a script that sources this file.

# start_demo BINARY DIRECTORY: sets `demo` to the process id, and exports STARLING_URL. The nodes
# keep their files in DIRECTORY/demo. DIRECTORY is removed when the script ends.
start_demo() {
    demo_directory=$2
    "$1" demo --skip-job --persist "$2/demo" --ready-file "$2/ready" </dev/null >"$2/log" 2>&1 &
    demo=$!
    trap 'stop_demo || true; rm -rf "$demo_directory"' EXIT
    until [ -s "$2/ready" ]; do
        kill -0 "$demo" || { cat "$2/log" >&2 && exit 1; }
        sleep 0.1
    done
    STARLING_URL=$(cut -d "'" -f 2 "$2/ready")
    export STARLING_URL
}

stop_demo() {
    kill "$demo" && wait "$demo"
}
