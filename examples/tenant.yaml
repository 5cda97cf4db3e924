# A namespace for the user `team`, who can't harm the machines or the cluster from it. docs/reference/security.md states what is promised.
apiVersion: v1
kind: Namespace
metadata:
  name: team
  labels: { pod-security.kubernetes.io/enforce: baseline }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: tenant, namespace: team }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit }
subjects: [{ apiGroup: rbac.authorization.k8s.io, kind: User, name: team }]
---
# Every kind that `edit` may create has a limit here, and so has every kind that a controller creates for one of them.
# An object can take 1.5 MB, so these 422 objects can take about 630 MB of the store, and of the control plane's memory.
apiVersion: v1
kind: ResourceQuota
metadata: { name: tenant, namespace: team }
spec:
  hard:
    limits.cpu: 4
    limits.memory: 4Gi
    limits.ephemeral-storage: 10Gi
    requests.storage: 20Gi
    services.loadbalancers: 0
    services.nodeports: 0
    count/configmaps: 20
    count/controllerrevisions.apps: 20
    count/cronjobs.batch: 5
    count/daemonsets.apps: 2
    count/deployments.apps: 10
    count/endpoints: 10
    count/endpointslices.discovery.k8s.io: 20
    count/events: 200
    count/horizontalpodautoscalers.autoscaling: 5
    count/ingresses.networking.k8s.io: 5
    count/jobs.batch: 10
    count/leases.coordination.k8s.io: 5
    count/networkpolicies.networking.k8s.io: 5
    count/persistentvolumeclaims: 5
    count/poddisruptionbudgets.policy: 5
    count/pods: 20
    count/replicasets.apps: 35
    count/replicationcontrollers: 0
    count/resourceclaims.resource.k8s.io: 0
    count/resourceclaimtemplates.resource.k8s.io: 0
    count/podgroups.scheduling.k8s.io: 20
    count/workloads.scheduling.k8s.io: 20
    count/secrets: 20
    count/serviceaccounts: 5
    count/services: 10
    count/statefulsets.apps: 5
---
# `baseline` admits critical pods, which preempt other pods and are never evicted.
apiVersion: v1
kind: ResourceQuota
metadata: { name: no-critical-pods, namespace: team }
spec:
  hard: { pods: 0 }
  scopeSelector:
    matchExpressions:
      - { scopeName: PriorityClass, operator: In, values: [system-node-critical, system-cluster-critical] }
---
# The scheduler compares affinity terms that name other namespaces with every new pod of the cluster.
apiVersion: v1
kind: ResourceQuota
metadata: { name: no-cross-namespace-affinity, namespace: team }
spec:
  hard: { pods: 0 }
  scopeSelector:
    matchExpressions:
      - { scopeName: CrossNamespacePodAffinity, operator: Exists }
---
# A container that names no limits gets these.
apiVersion: v1
kind: LimitRange
metadata: { name: tenant, namespace: team }
spec:
  limits:
    - type: Container
      default: { cpu: 500m, memory: 256Mi, ephemeral-storage: 512Mi }
      defaultRequest: { cpu: 50m, memory: 64Mi, ephemeral-storage: 64Mi }
