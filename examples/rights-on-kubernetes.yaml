# What Flotilla's components need on kube-apiserver, beyond the roles of the components that they replace.
# The controllers need --use-service-account-credentials, and the DNS server CoreDNS' ServiceAccount. See
# docs/guides/migrate.md.

# kube-scheduler may read these kinds only if their feature gates are on. Flotilla's scheduler always asks for them.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: 'flotilla:kube-scheduler' }
rules:
  - { verbs: [list, watch], apiGroups: [resource.k8s.io], resources: [devicetaintrules] }
  - { verbs: [list, watch], apiGroups: [scheduling.k8s.io], resources: [podgroups] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: 'flotilla:kube-scheduler' }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'flotilla:kube-scheduler' }
subjects: [{ apiGroup: rbac.authorization.k8s.io, kind: User, name: 'system:kube-scheduler' }]
---
# Before Kubernetes 1.37, the controller that protects claims may not set their condition Unused.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: 'flotilla:unused-claims' }
rules:
  - { verbs: [update], apiGroups: [''], resources: [persistentvolumeclaims/status] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: 'flotilla:unused-claims' }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'flotilla:unused-claims' }
subjects: [{ kind: ServiceAccount, namespace: kube-system, name: pvc-protection-controller }]
---
# The proxy also enforces NetworkPolicies.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: 'flotilla:kube-proxy' }
rules:
  - { verbs: [list, watch], apiGroups: [''], resources: [namespaces, pods] }
  - { verbs: [list, watch], apiGroups: [networking.k8s.io], resources: [networkpolicies] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: 'flotilla:kube-proxy' }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'flotilla:kube-proxy' }
subjects: [{ apiGroup: rbac.authorization.k8s.io, kind: User, name: 'system:kube-proxy' }]
---
# A kubelet that routes to other nodes' pods (--pod-routes).
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: 'flotilla:pod-routes' }
rules:
  - { verbs: [list, watch], apiGroups: [''], resources: [nodes] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: 'flotilla:pod-routes' }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'flotilla:pod-routes' }
subjects: [{ apiGroup: rbac.authorization.k8s.io, kind: Group, name: 'system:nodes' }]
---
# The ingress controller. It serves the IngressClasses whose controller is flotilla.dev/ingress-controller.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: 'flotilla:ingress-controller' }
rules:
  - { verbs: [list, watch], apiGroups: [''], resources: [namespaces, nodes, pods, secrets, services] }
  - { verbs: [list, watch], apiGroups: [discovery.k8s.io], resources: [endpointslices] }
  - { verbs: [list, watch], apiGroups: [networking.k8s.io], resources: [ingresses, ingressclasses, servicecidrs] }
  - { verbs: [update], apiGroups: [networking.k8s.io], resources: [ingresses/status] }
  - { verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: 'flotilla:ingress-controller' }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'flotilla:ingress-controller' }
subjects: [{ apiGroup: rbac.authorization.k8s.io, kind: User, name: 'flotilla:ingress-controller' }]
---
# It records in ConfigMaps which namespace used a host first.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: 'flotilla:ingress-controller', namespace: kube-system }
rules:
  - { verbs: [create, delete, list, update, watch], apiGroups: [''], resources: [configmaps] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: 'flotilla:ingress-controller', namespace: kube-system }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: 'flotilla:ingress-controller' }
subjects: [{ apiGroup: rbac.authorization.k8s.io, kind: User, name: 'flotilla:ingress-controller' }]
---
# A kubelet reads the Pod Security level of its pods' namespaces. Without this, it treats all of them as tenants.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: 'flotilla:kubelet' }
rules:
  - { verbs: [get], apiGroups: [''], resources: [namespaces] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: 'flotilla:kubelet' }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'flotilla:kubelet' }
subjects: [{ apiGroup: rbac.authorization.k8s.io, kind: Group, name: 'system:nodes' }]
