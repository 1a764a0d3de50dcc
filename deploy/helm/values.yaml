# The image of deploy/Containerfile, in a registry of yours.
image: starling:0.8.0
# For all pods, such as [{name: registry}].
imagePullSecrets: []
# The nodes form a cluster when so many answer. Further ones need `starling ring join`.
replicas: 3
# The secret with ca.pem, and POD.pem and POD.key for each pod. RELEASE-tls if it is empty.
tlsSecret: ""
clusterDomain: cluster.local

# These matter only when the cluster forms.
cluster:
  replication: 3 # n, the default number of replicas
  partitionBits: 8
  enforceAccess: true

# Further keys of the configuration, such as `storage.cache: 1GiB`. With --set, escape their dot.
settings: {}

storage:
  size: 10Gi
  className: ""
resources:
  requests: {cpu: "1", memory: 1Gi}
  limits: {memory: 1Gi}
# For all pods, unless `gateway`, `redis` or `backup` has its own.
tolerations: []
nodeSelector: {}
# Set it to false to allow several nodes on one machine, for trying it out.
separateMachines: true

gateway:
  enabled: false
  replicas: 2
  # The secret with ca.pem, client.pem, client.key and token.
  secret: starling-gateway
  # The secret with tls.crt and tls.key, which it shows to its callers. Without one, you must set
  # allowPlainText, and passwords and data can be overheard.
  tlsSecret: ""
  allowPlainText: false
  # Further arguments, such as --read-only or --host=kv.example.
  args: []
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  tolerations: []
  nodeSelector: {}

redis:
  enabled: false
  replicas: 2
  # The secret with ca.pem, client.pem, client.key and token.
  secret: starling-redis
  # The secret with tls.crt and tls.key, which it shows to its callers. Without one, you must set
  # allowPlainText, and passwords and data can be overheard.
  tlsSecret: ""
  allowPlainText: false
  # Further arguments, such as "--strong=lock:".
  args: []
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  tolerations: []
  nodeSelector: {}

backup:
  enabled: false
  schedule: "17 3 * * *"
  repository: s3://backups/starling
  keepDaily: 14
  # A little more than the time between two runs, so that each reads only what has changed.
  keepJournal: 25h
  # The secret with ca.pem, client.pem and client.key.
  secret: starling-backup
  # The secret with AWS_ACCESS_KEY_ID and the other variables for S3. With "", the job asks the
  # cloud for those of its pod.
  credentialsSecret: starling-s3
  # An existing service account, by which a cloud gives the job its credentials.
  serviceAccountName: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  tolerations: []
  nodeSelector: {}
