# packing.yaml with Borg's production band: monitoring and production pods (cell/bands.yaml) do not preempt each other.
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
