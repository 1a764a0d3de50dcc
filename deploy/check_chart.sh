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
values='gateway.enabled=true,backup.enabled=true,backup.serviceAccountName=backups'
values+=',storage.className=fast,settings.storage\.cache=1GiB,imagePullSecrets[0].name=registry'
values+=',tolerations[0].operator=Exists,gateway.nodeSelector.pool=web,redis.enabled=true'
values+=',gateway.tlsSecret=gateway-tls,redis.allowPlainText=true'
for release in kv my.kv 1kv yes; do
    helm template "$release" deploy/helm --set "$values" >"$manifests"
    kubernetes-validate --strict "$manifests"
done
