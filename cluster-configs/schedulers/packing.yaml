# A scheduler configuration that places each pod on the fullest node where it fits, so that whole nodes stay free for
# large pods. The replicas of one workload are still spread across nodes. The file is also valid for kube-scheduler.
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
profiles:
  - schedulerName: default-scheduler
    plugins:
      score:
        disabled: [{ name: NodeResourcesBalancedAllocation }]
    pluginConfig:
      - name: NodeResourcesFit
        args: { scoringStrategy: { type: MostAllocated } }
