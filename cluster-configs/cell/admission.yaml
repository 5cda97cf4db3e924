# The admission configuration of cell.yaml. A namespace may run pods of the PriorityClasses below only if it has a
# ResourceQuota for that class. Best-effort pods need no quota.
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: ResourceQuota
    configuration:
      apiVersion: apiserver.config.k8s.io/v1
      kind: ResourceQuotaConfiguration
      limitedResources:
        - resource: pods
          matchScopes:
            - { scopeName: PriorityClass, operator: In, values: [monitoring, production, batch] }
            # The system classes need a quota too, because their pods can preempt production pods.
            - { scopeName: PriorityClass, operator: In, values: [system-cluster-critical, system-node-critical] }
