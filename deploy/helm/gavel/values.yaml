# The image that `make image` builds, from a registry that your cluster can read.
image: gavel:dev
imagePullSecrets: []

# The databases and services that take part, as in --resource. env:KEY is an entry of databaseSecret, since a URL holds a
# password. Helm adds your entries to these two; bank_a: null removes one.
# Set each to the entry with the coordinator's URL, such as env:COORD_A. The defaults keep the Secrets of 0.5.0 and older working.
databases:
  bank_a: env:BANK_A
  bank_b: env:BANK_B
databaseSecret: gavel-databases

# Empty: one coordinator, with its log in a volume. Otherwise several coordinators share the log, and a standby takes over
# when one fails:
#   env:LOG_URL   an entry of databaseSecret with the URL of a PostgreSQL database. The pods have no volumes, and the
#                 databases need `gavel init witness --apply`.
#   etcd://e1:2379,e2:2379,e3:2379/gavel?insecure=true   an etcd that is used for gavel alone. Give it in a file or by
#                 --set-literal: --set cuts it at the commas.
log: ""
# For a log in PostgreSQL: declare that no failover of its server loses a commit. It is read when the log is created or moved.
lossless: false
# How many coordinators share a log.
replicas: 3

# A Secret with tls.crt, tls.key and ca.crt, as cert-manager makes them, for the names RELEASE, RELEASE-0.RELEASE and so on
# for each pod, and *.RELEASE.NAMESPACE.svc. The files are in /etc/gavel/tls. Empty: pods talk in plain text.
tlsSecret: ""
# Who may do what: a ConfigMap or a Secret whose entry access.yaml is the file for --access. Empty: no such file.
access:
  configMap: ""
  secret: ""
  # Mount the pod's token, for an issuer with service-account in that file.
  serviceAccountToken: false
# More flags of `gavel coordinator`, such as drain: 20s. A list repeats its flag: publish: ['orders=env:KAFKA', '*=env:NATS'].
# `helm install` defaults to silent-client: 5s, and 0s turns that off. Upgrades keep the default of their first installation.
# With `helm template`, set it here.
settings: {}
# For how many seconds a coordinator may finish running transactions before it is killed: those of --drain, and 20 more.
terminationGracePeriodSeconds: 30

# The volume of the log: some hundred MB, and 3 GB more for each 1,000 transactions a second that have an idempotency key.
# XFS needs at least 300Mi. docs/operations/kubernetes.md has the steps to change it.
storage: 10Gi
# Empty: the default of the cluster. Use local or replicated SSDs: each commit waits for a write.
storageClass: ""
resources:
  requests: {cpu: 100m, memory: 128Mi}
# required: never two coordinators on one machine. preferred: only if there are too few machines.
antiAffinity: required
nodeSelector: {}
tolerations: []

# Have the Prometheus operator read the metrics and watch for gavel's alerts. It sees only what has the labels that it
# looks for.
serviceMonitor:
  enabled: false
  labels: {}
