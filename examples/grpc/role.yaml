apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: grpc-example }
rules:
  - { verbs: [get, lease], nonResourceURLs: [/flotilla/elections] }
  - { verbs: [campaign], nonResourceURLs: [/flotilla/elections/grpc-example] }
