# What Flotilla's components need on kube-apiserver, beyond the roles of the components that they replace.
# The scheduler needs nothing more, nor does the DNS server with CoreDNS' ServiceAccount. See docs/interchange.md.

# All controllers act as one user, which gets the sum of the roles system:controller:*. Guard its credentials as an administrator's:
# like kube-controller-manager's, they are enough to become one.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: 'flotilla:controllers' }
rules:
  # The garbage collector and the namespace controller.
  - { verbs: [get, list, watch, update, patch, delete], apiGroups: ['*'], resources: ['*'] }
  - verbs: [create]
    apiGroups: ['']
    resources: [configmaps, endpoints, persistentvolumeclaims, persistentvolumes, pods, pods/eviction]
  - { verbs: [create], apiGroups: [apps], resources: [controllerrevisions, replicasets] }
  - { verbs: [create], apiGroups: [batch], resources: [jobs] }
  - { verbs: [create], apiGroups: [discovery.k8s.io], resources: [endpointslices] }
  - { verbs: [create], apiGroups: [resource.k8s.io], resources: [resourceclaims] }
  - { verbs: [create], apiGroups: [storage.k8s.io], resources: [volumeattachments] }
  - { verbs: [escalate], apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles] }
  - verbs: [approve]
    apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames: [kubernetes.io/kube-apiserver-client-kubelet]
  - { verbs: [sign], apiGroups: [certificates.k8s.io], resources: [signers], resourceNames: ['kubernetes.io/*'] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: 'flotilla:controllers' }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'flotilla:controllers' }
subjects: [{ apiGroup: rbac.authorization.k8s.io, kind: User, name: 'system:kube-controller-manager' }]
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
  - { verbs: [list, watch], apiGroups: [''], resources: [nodes, secrets, services] }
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
