#!/usr/bin/env bash
# Checks the Helm chart, with all of its options, against the schemas of Kubernetes.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

cache=${XDG_CACHE_HOME:-$HOME/.cache}/starling
PATH=$cache/programs/bin:$cache/kubernetes-validate/bin:$PATH
if ! command -v kubernetes-validate >/dev/null; then
    python3 -m venv "$cache/kubernetes-validate"
    "$cache/kubernetes-validate/bin/pip" install --quiet kubernetes-validate
fi

manifests=$(mktemp --suffix .yaml)
trap 'rm -f "$manifests"' EXIT
helm template kv deploy/helm --set gateway.enabled=true,backup.enabled=true \
    --set 'storage.className=fast,settings.storage\.cache=1GiB' >"$manifests"
kubernetes-validate --strict "$manifests"
