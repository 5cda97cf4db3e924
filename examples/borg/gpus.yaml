# The devices of one node, for `flotilla nodes --devices`.
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: { name: gpus }
spec:
  driver: gpu.example.com
  devices:
    - { name: gpu-0, capacity: { memory: { value: 80Gi } } }
    - { name: gpu-1, capacity: { memory: { value: 80Gi } } }
    - { name: gpu-2, capacity: { memory: { value: 80Gi } } }
    - { name: gpu-3, capacity: { memory: { value: 80Gi } } }
