# A namespace may use these bands only if it has a quota for them. Best effort is unlimited.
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
            # These preempt production.
            - { scopeName: PriorityClass, operator: In, values: [system-cluster-critical, system-node-critical] }
