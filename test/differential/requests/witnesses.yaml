# Fixed cases that every run sends. Each pattern of test/differential/accepted.md must match a difference in one of them.
#
# The key names an object of seeds.yaml: `Service 3` is the third Service there. Each line is a request, written as the tool prints it. It may
# also name a version, and `force` or a directive of strategic merge patches: `apply status by two in v2 with force: EDIT; EDIT`. `get` reads a
# standing object. A case ends at its first difference that is not a dry run's.

# Rules that changed between releases of Kubernetes, and on which the servers must agree
- StatefulSet: |
    dry-run create: without .spec.updateStrategy.rollingUpdate.maxUnavailable
- ServiceCIDR: |
    dry-run create: .status = {"conditions":[{"type":"A","status":"True","reason":"R","message":"m","lastTransitionTime":"2020-01-01T00:00:00Z"}]}
    get
    dry-run merge patch: .status.conditions[0].message = "other"
    dry-run update: without .status
    dry-run apply by two: .status = {"conditions":[{"type":"Ready","status":"False","reason":"R","message":"m","lastTransitionTime":"2020-01-01T00:00:00Z"}]}
    dry-run apply by two: .status = {}
- Pod 2: |
    create
    dry-run merge patch status: .status.nominatedNodeName = "other"
- StorageClass: |
    create
    dry-run merge patch: .provisioner = "other"
- Job: |
    create
    dry-run merge patch: .spec.template.metadata.creationTimestamp = "2021-01-01T00:00:00Z"
    dry-run merge patch: .spec.template.spec.containers[0].resources = {"requests":{"cpu":"1"}}; .spec.parallelism = -1
    merge patch: .spec.suspend = false
    merge patch status: .status = {"startTime":"2020-01-01T00:00:00Z"}
    dry-run merge patch status: .status.startTime = "2021-01-01T00:00:00Z"
- Job 2: |
    create
    merge patch status: .status = {"startTime":"2019-01-01T00:00:00Z"}
    dry-run merge patch status: .status.startTime = "2019-01-01T01:00:00.5+01:00"
- ResourceSlice: |
    dry-run create: .spec.sharedCounters = [{"name":"other","counters":{"memory":{"value":"1"}}}]
    dry-run create: .spec.devices[0].consumesCounters = [{"counterSet":"other","counters":{"memory":{"value":"1"}}}]
    dry-run create: .spec.devices[0].taints = [{"key":"a","effect":"None"}]
    create: .spec.devices[0].taints = [{"key":"a","effect":"NoSchedule","timeAdded":"2021-01-01T00:00:00Z"}]
    dry-run update by two: .spec.devices[0].taints[0].timeAdded = "2021-01-01T01:00:00.5+01:00"
    dry-run strategic patch by two: without .spec.devices
- ResourceSlice: |
    create: without .spec.devices
    dry-run json patch: without .spec.devices
    dry-run json patch: without .spec.devices; .spec.driver = "other"
    dry-run apply by two: .spec.devices = null
- ResourceClaim: |
    dry-run create: .spec.devices.requests[0].exactly.tolerations = [{"key":"a","effect":"None"}]

# Both reject the request
- ConfigMap 2: |
    dry-run apply by one: .data = 1.5
    dry-run apply by one: .metadata.creationTimestamp = "x"
    dry-run create: .metadata.resourceVersion = "1"
    dry-run create: .metadata.resourceVersion = "1"; .data = {"bad key!":"b"}
    dry-run create: .metadata.resourceVersion = "other"
    dry-run apply by one: .metadata.deletionTimestamp = "2021-01-01T00:00:00Z"
    dry-run apply by one: .metadata.deletionGracePeriodSeconds = 0
    create
    dry-run update: .metadata.resourceVersion = "other"
    dry-run strategic patch with setElementOrder: .metadata.ownerReferences = []
    dry-run update: .metadata.selfLink = "other"
    dry-run apply by two: .data.a = "other"; .metadata.name = "other"
- Service 4: |
    create
    dry-run strategic patch: .spec.ports = [{"name":"a"}]
    dry-run merge patch: .spec = {"clusterIP":"None","type":"ExternalName","externalName":"a.example"}
    dry-run merge patch: .spec = {"type":"ExternalName","externalName":"a.example"}; .spec.clusterIP = "other"
- Service: |
    dry-run create: .spec.ports[0].nodePort = 1
    dry-run create: .spec.healthCheckNodePort = 2
    create: .spec.healthCheckNodePort = -1
    create: .spec.healthCheckNodePort = 2; .metadata.labels = {"bad key!":"b"}
    create
    dry-run merge patch: .spec.ports[0].nodePort = 30001; .spec.ports[1].nodePort = 30001
    merge patch: .metadata.deletionGracePeriodSeconds = 1; .spec.ports[0].nodePort = 1
    dry-run strategic patch status with setElementOrder: .status.conditions = [{"status":"True","reason":"R","message":"m","lastTransitionTime":"2020-01-01T00:00:00Z"}]
    dry-run update status: .status.loadBalancer.ingress = [{"ip":"192.0.2.1"}]; .spec.type = "ClusterIP"
    dry-run strategic patch with setElementOrder: .spec.ports[0].name = "c"; .spec.ports[1].name = "d"
- Pod 2: |
    dry-run create: .spec.runtimeClassName = "a.b/c"
# Kubernetes applies the two keys of this patch in random order, and only one order gives the witnessed error.
- Node: |
    create
    dry-run strategic patch with primitiveList: .spec.podCIDRs[0] = {}
    dry-run strategic patch with primitiveList: .spec.podCIDRs[0] = {}
    dry-run strategic patch with primitiveList: .spec.podCIDRs[0] = {}
    dry-run strategic patch with primitiveList: .spec.podCIDRs[0] = {}
    dry-run strategic patch with primitiveList: .spec.podCIDRs[0] = {}
    dry-run strategic patch with primitiveList: .spec.podCIDRs[0] = {}
    dry-run strategic patch with primitiveList: .spec.podCIDRs[0] = {}
    dry-run strategic patch with primitiveList: .spec.podCIDRs[0] = {}
    dry-run strategic patch with primitiveList: .spec.podCIDRs[0] = {}
    dry-run strategic patch with primitiveList: .spec.podCIDRs[0] = {}
- DaemonSet: |
    create
    dry-run strategic patch: .metadata.annotations = {"deprecated.daemonset.template.generation":""}
- ResourceClaimTemplate: |
    create
    dry-run strategic patch with setElementOrder: .spec.metadata.ownerReferences = []
- Job: |
    create: .metadata.finalizers = ["a.b/c","a.b/d"]
    dry-run strategic patch: .metadata.finalizers[0] = 1
    dry-run strategic patch with replace: .spec.template.spec.containers[0] = 1.5
    dry-run strategic patch with setElementOrder: .spec.template.spec.containers[0] = 1.5
- Widget: |
    dry-run apply by two in v2: .metadata.deletionTimestamp = "x"
    dry-run apply by two in v2: .metadata.deletionTimestamp = 1
- Gadget: |
    create
    dry-run apply by two: .metadata.deletionTimestamp = "x"; .metadata.labels = {"bad key!":"b"}
- Endpoints: |
    dry-run create: .subsets[0].addresses[0].ip = "127.0.0.1"
- EndpointSlice: |
    dry-run create: .endpoints[0].addresses[0] = "127.0.0.1"
    dry-run create: .endpoints = []
    create
    dry-run merge patch: .endpoints[0].deprecatedTopology = {"a":"b"}

# Volume sources
- PodTemplate: |
    dry-run create: .template.spec.volumes[4].projected.sources[2].clusterTrustBundle = {"name":"a","path":"b"}
    dry-run create: .template.spec.volumes[4].projected.sources[2] = {"clusterTrustBundle":{"name":"a","path":"b"}}
    dry-run create: .template.spec.volumes[4].projected.sources[2] = {"podCertificate":{"signerName":"a.b/c","keyType":"ED25519","credentialBundlePath":"b"}}
    create
    dry-run update by two: .template.spec.volumes[3].downwardAPI.items[1].resourceFieldRef = {"containerName":"c","resource":"limits.memory"}
- Pod 2: |
    dry-run create: .spec.overhead = {}
    dry-run create: .spec.resources = {"claims":[]}
    create: .spec.volumes = [{"name":"a","projected":{"sources":[{"configMap":{"name":"a"}}]}}]
    dry-run update: .spec.volumes[0].projected.sources[0].clusterTrustBundle = {"name":"a","path":"b"}
    dry-run update: .spec.volumes[0].projected.sources[0].clusterTrustBundle = {"name":"a","path":"b"}; .metadata.labels = {"bad key!":"b"}

# Empty collections, and values that are dropped or spelled differently
- ConfigMap: |
    create: without .binaryData
    dry-run update: .binaryData = {}
- Deployment: |
    create: .spec.template.spec.containers[0].lifecycle = {"preStop":{"sleep":{"seconds":1}}}; .spec.template.metadata.creationTimestamp = "2019-01-01T00:00:00Z"
    dry-run merge patch: .spec.template.spec.containers[0].lifecycle.stopSignal = "SIGUSR1"
    dry-run merge patch: .spec.template.metadata.creationTimestamp = "2019-01-01T01:00:00.5+01:00"
    dry-run strategic patch: .spec.template.spec.containers[0] = []
- Deployment: |
    apply by one: .spec.template.metadata.creationTimestamp = "2019-01-01T01:00:00.5+01:00"
- DaemonSet: |
    create: .spec.template.metadata.creationTimestamp = "2019-01-01T00:00:00Z"
    dry-run merge patch: .spec.template.metadata.creationTimestamp = "2019-01-01T01:00:00.5+01:00"
- Role: |
    create
    apply by one with force: .rules = []
    apply by kubectl with force: .rules = []
- Node: |
    create
    merge patch status: .status = {"capacity":{"cpu":"1"}}
    dry-run json patch status by two: .status.allocatable = {}
- ResourceSlice: |
    apply by one
    dry-run update by two: .spec.devices[0].bindingConditions = []
    dry-run merge patch: .spec.devices[0].attributes.a.versions = ["1.0.0"]
- HorizontalPodAutoscaler: |
    create
    apply status by one: .status = {"desiredReplicas":1}
    apply status by two: .status = {"desiredReplicas":1}
    dry-run apply status by two: .metadata.finalizers = []
- NetworkPolicy: |
    create
    dry-run update: .spec.egress[0].ports = []
- CustomResourceDefinition: |
    get
    dry-run update: .spec.versions[0].schema.openAPIV3Schema.x-kubernetes-list-map-keys = []
    dry-run update: .spec.versions[0].schema.openAPIV3Schema.properties.spec.properties.s.items = "x"

# The internalTrafficPolicy that Kubernetes hides
- Service 3: |
    create: .spec.internalTrafficPolicy = "Local"
    dry-run apply by two: .spec.internalTrafficPolicy = "Local"
    dry-run merge patch by two: .spec.internalTrafficPolicy = "Local"
    dry-run merge patch: .spec.type = "ClusterIP"; .spec.ports = [{"port":80}]
    dry-run update: .metadata.labels = {"a":"b"}
    dry-run apply status by one: .status.loadBalancer = {}

# Scaling
- Deployment: |
    apply by one
    apply scale by two: .spec.replicas = -1
- ReplicationController: |
    create
    apply scale by one: .spec.replicas = 1
- StatefulSet: |
    apply by one
    apply scale by two: .spec.replicas = 3
- Widget: |
    create
    apply scale by two with force: .spec.replicas = -1
    apply scale by two with force: .spec.replicas = 3
- Widget: |
    create
    update scale by two: .spec.replicas = 3
- Widget: |
    create: without .spec
    apply scale by two: .spec.replicas = -1
    apply scale by two: .spec.replicas = 3

# List items without a key, or with the same one
- FlowSchema: |
    dry-run create: .status = {"conditions":[{}]}
    get
    dry-run strategic patch: .status.conditions[0].type = ""
- ServiceAccount: |
    dry-run create: .secrets[0].name = ""
- Node: |
    create
    apply status by one: .status.addresses = [{}]
- Deployment: |
    create
    apply status by one: .status.conditions = [{}]
- Service 4: |
    create
    apply status by one: .status = {"conditions":[{}]}
- Widget: |
    dry-run apply by one: .metadata.creationTimestamp = "x"
    create
    dry-run update in v2: .metadata.finalizers = ["a.b/c","a.b/c"]
    dry-run apply status by two: .metadata.annotations = {"a":"b"}
    dry-run apply status by two: .metadata.labels = {"a":"other"}
    dry-run update status by two: .metadata.labels = {"a":"other"}
    dry-run update status by two: without .metadata.labels
- Widget: |
    create: .metadata.finalizers = ["a.b/c","a.b/c"]
    dry-run apply by two in v2 with force: .spec.id = "a"
    dry-run apply by two in v2 with force: .spec.replicas = -1
- Widget: |
    create
    update by two in v2: .metadata.annotations = {"a":"b"}
    dry-run update status: .spec.ports[1] = {"name":"a","port":1}; .status = {"replicas":1}
- CSINode: |
    create: .spec.drivers = null
    dry-run strategic patch with setElementOrder: .spec.drivers = [{"name":"a.b","nodeID":"a"}]
    dry-run strategic patch with setElementOrder: .spec.drivers = [{"name":"a.b"}]
- CertificateSigningRequest: |
    create
    dry-run strategic patch: .spec.extra = {"authentication.kubernetes.io/credential-id":["other"]}
    dry-run strategic patch: .spec.extra = {"authentication.kubernetes.io/credential-id":["other"]}; .metadata.labels = {"bad key!":"b"}

# Others
- SelfSubjectRulesReview: |
    create
- Event 2: |
    create
    apply by one with force: .regarding.resourceVersion = ""
    apply by two with force: without .note
    dry-run apply by two with force: .series.count = 2; .metadata.generation = 1
- ServiceAccount: |
    apply by one
    apply by one: .secrets[0].name = ""
    dry-run apply by one

# Cases that a random run once failed on
- ServiceAccount: |
    create: .metadata.finalizers = ["a.b/c","a.b/c"]
    dry-run merge patch: .secrets[0].name = ""
- PersistentVolume: |
    create: .spec.nodeAffinity.required.nodeSelectorTerms[0].matchFields = [{"key":"metadata.name","operator":"In","values":["n"]}]
    dry-run merge patch: .spec.nodeAffinity.required.nodeSelectorTerms[0].matchFields[0].key = ""
- ConfigMap: |
    create: without .binaryData
    dry-run merge patch: .binaryData = {}; .metadata.finalizers = ["other"]
