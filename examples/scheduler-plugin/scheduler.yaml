apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
profiles:
  - schedulerName: default-scheduler
    plugins:
      multiPoint:
        enabled:
          - name: ./one-per-rack.js
    pluginConfig:
      - name: ./one-per-rack.js
        args:
          label: rack
  # A second profile, for pods with `schedulerName: packed`: it bin-packs, filling one node before the next.
  - schedulerName: packed
    pluginConfig:
      - name: NodeResourcesFit
        args:
          scoringStrategy:
            type: MostAllocated
