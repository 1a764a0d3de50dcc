# A file and no variables, so that a change of `replicas` restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "starling.name" . | quote }}
data:
  starling.toml: |
    [node]
    data_dir = "/var/lib/starling/data"
    seeds = ["{{ include "starling.nodes" . }}:7401"]
    [cluster]
    expect = {{ .Values.replicas }}
    n = {{ .Values.cluster.replication }}
    partition_bits = {{ .Values.cluster.partitionBits }}
    enforce_access = {{ .Values.cluster.enforceAccess }}
    [tls]
    ca = "/etc/starling/tls/ca.pem"
