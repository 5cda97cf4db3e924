apiVersion: v1
kind: ServiceAccount
metadata: { name: greeter, namespace: default }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: greeter }
rules:
  # Each kind in `kind`, `owns` and `watches` is listed and watched. `apply` needs create and patch.
  - { apiGroups: [example.com], resources: [greetings], verbs: [list, watch] }
  - { apiGroups: [''], resources: [configmaps], verbs: [list, watch, create, patch] }
  - { apiGroups: [''], resources: [events], verbs: [create, patch] }
  # Flotilla's fenced election. Any other Kubernetes accepts these two rules, and does not use them.
  - { nonResourceURLs: [/flotilla/elections], verbs: [get, lease] }
  - { nonResourceURLs: [/flotilla/elections/greeter], verbs: [campaign] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: greeter }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: greeter }
subjects: [{ kind: ServiceAccount, name: greeter, namespace: default }]
---
# The leader holds the Lease kube-system/greeter.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: greeter, namespace: kube-system }
rules:
  - { apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create] }
  - { apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [greeter], verbs: [get, update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: greeter, namespace: kube-system }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: greeter }
subjects: [{ kind: ServiceAccount, name: greeter, namespace: default }]
