# Six machines in three zones, for `flotilla simulate --snapshot`.
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: Node
    metadata: { name: a1, labels: { kubernetes.io/hostname: a1, topology.kubernetes.io/zone: a } }
    status: { allocatable: { cpu: '8', memory: 32Gi, pods: '110' } }
  - apiVersion: v1
    kind: Node
    metadata: { name: a2, labels: { kubernetes.io/hostname: a2, topology.kubernetes.io/zone: a } }
    status: { allocatable: { cpu: '8', memory: 32Gi, pods: '110' } }
  - apiVersion: v1
    kind: Node
    metadata: { name: b1, labels: { kubernetes.io/hostname: b1, topology.kubernetes.io/zone: b } }
    status: { allocatable: { cpu: '8', memory: 32Gi, pods: '110' } }
  - apiVersion: v1
    kind: Node
    metadata: { name: b2, labels: { kubernetes.io/hostname: b2, topology.kubernetes.io/zone: b } }
    status: { allocatable: { cpu: '8', memory: 32Gi, pods: '110' } }
  - apiVersion: v1
    kind: Node
    metadata: { name: c1, labels: { kubernetes.io/hostname: c1, topology.kubernetes.io/zone: c } }
    status: { allocatable: { cpu: '8', memory: 32Gi, pods: '110' } }
  - apiVersion: v1
    kind: Node
    metadata: { name: c2, labels: { kubernetes.io/hostname: c2, topology.kubernetes.io/zone: c } }
    status: { allocatable: { cpu: '8', memory: 32Gi, pods: '110' } }
