# yaml-language-server: $schema=../docs/reference/cluster-config.schema.json
# A cluster on one machine that survives the failure of any one component. Each component runs in a separate process.
# docs/reference/cluster-config.md describes each field.
name: local
processes: separate

apiLoadBalancer: { port: 6443 }

store:
  heartbeatIntervalMs: 200
  electionTimeoutMs: 1000
  members:
    - { name: store-1, clientPort: 2379, peerPort: 2380 }
    - { name: store-2, clientPort: 22379, peerPort: 22380 }
    - { name: store-3, clientPort: 32379, peerPort: 32380 }

apiServers:
  - { name: apiserver-1, port: 16443 }
  - { name: apiserver-2, port: 26443 }

schedulers: 2
controllers: 2

kubelets:
  - { name: node-1, port: 10250 }
  - { name: node-2, port: 20250 }
  - { name: node-3, port: 30250 }

electionTtlSeconds: 5
nodes: { monitorGraceSeconds: 10, podEvictionSeconds: 0 }
