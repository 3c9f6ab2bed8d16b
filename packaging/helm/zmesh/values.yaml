# Number of nodes. With at least two, tasks survive the loss of a node.
replicas: 3

image:
  repository: zmesh
  # The default is the version of the chart. Quote a tag such as "1.0".
  tag: ""

# Secrets with the password of a private registry, such as  [{name: registry}]
imagePullSecrets: []

# Name of a Secret with the item mesh.key_secret, a file that `zmesh key mesh` has made. Without
# it, every program that reaches the nodes can use the mesh. If the mesh is already running, see
# "Give a running mesh a key" in docs/kubernetes.md.
keySecret: ""

# Items of this Secret that are keys of the mesh. Nodes accept all of them, and use the first one.
keys: [mesh.key_secret]

# Name of a Secret with an item NAME.key for each client that may connect.
clientsSecret: ""

# With a host, an Ingress lets edges connect to wss://HOST/zmesh-uplink/0, /1 and so on. It needs
# keySecret, and an image of 0.2.2 or later. See docs/firewalls.md.
uplinkIngress:
  host: ""
  className: ""
  # Name of a Secret with the certificate of the host. The default is the controller's certificate.
  tlsSecret: ""
  annotations: {}
  # For the Services behind the Ingress, where some controllers read their timeouts.
  serviceAnnotations: {}

# A volume for each node, so that tasks and last values survive the loss of all pods. For a running
# release, see "Add volumes" in docs/kubernetes.md.
persistence:
  enabled: false
  size: 8Gi
  storageClass: ""

# How long a stopping node may take to hand over its messages and tasks.
drainTimeoutSeconds: 30

# How long an upgrade waits after each node, so that its data can move back, and DNS forgets its old
# address. Raise both times for a large backlog: see docs/operations.md#large-backlogs.
minReadySeconds: 30

# With 2, rules inherit from wider rules, and some defaults are safer: see docs/editions.md.
# The image must be 0.2.3 or later.
edition: 1

# The settings of `zmesh init`: a failed task is retried for about eight hours, and a group whose
# consumers ack collects for a day, or in edition 2 for a week. From three replicas on, a node that
# is alone acks no tasks and last values. settings.min-copies overrides that. settings.work-queue
# adds rules, or replaces the one for "prefix=" or "group-prefix=". The image must be 0.2.2 or later.
recommendedSettings: false

# Other settings of the nodes, such as  queue-size: 128MiB. Quote "off".
settings: {}

# Resources of each node. A node uses one core for messages. The default requests 100m and 128Mi.
resources: {}

# These go into the pods and the Service as they are.
podAnnotations: {}
podLabels: {}
serviceAnnotations: {}
nodeSelector: {}
affinity: {}
tolerations: []
priorityClassName: ""
extraVolumes: []
extraVolumeMounts: []

# Objects for the Prometheus Operator, and a ConfigMap for the sidecar of Grafana. Rules and
# dashboards cover all meshes, so only one release needs them.
monitoring:
  podMonitor: false
  # Name of a Secret with the item password, from `zmesh key --read-only-password`. In a mesh with
  # a key, the PodMonitor needs it for the names of topics, queues and services.
  passwordSecret: ""
  rules: false
  dashboards: false
  # Labels by which Prometheus selects these objects, such as  release: prometheus
  labels: {}
