# A training job whose four workers take two GPUs each. They start together and in one rack, or not at all.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: { name: gpu }
spec:
  selectors:
    - cel: { expression: device.driver == "gpu.example.com" }
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: { name: two-gpus }
spec:
  spec:
    devices:
      requests:
        - name: gpus
          exactly: { deviceClassName: gpu, count: 2 }
---
apiVersion: scheduling.k8s.io/v1beta1
kind: PodGroup
metadata: { name: training }
spec:
  schedulingPolicy:
    gang: { minCount: 4 }
  schedulingConstraints:
    topology: [{ key: rack }]
  # The workers are useless without each other, so preemption evicts all of them or none.
  disruptionMode: { all: {} }
---
apiVersion: batch/v1
kind: Job
metadata: { name: training }
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4
  template:
    metadata:
      # On a simulated node, the pod succeeds after this time.
      annotations: { pod-complete.stage.kwok.x-k8s.io/delay: 1h }
    spec:
      restartPolicy: Never
      schedulingGroup: { podGroupName: training }
      resourceClaims: [{ name: gpus, resourceClaimTemplateName: two-gpus }]
      containers:
        - name: worker
          image: example.com/trainer
          resources:
            claims: [{ name: gpus }]
