# The scheduler configuration of packing.yaml, plus Borg's rule for the production band: monitoring and production pods
# (see cell/bands.yaml) do not preempt each other.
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
      - name: DefaultPreemption
        args: { productionPriority: 9000 }
