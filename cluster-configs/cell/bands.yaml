# Borg's four priority bands as PriorityClasses, and the quotas of the namespace `default` for them. Only monitoring and
# production pods preempt, and they preempt only batch and best-effort pods. Those never preempt, so one preemption
# never causes another.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: { name: monitoring }
value: 10000
description: Watches production. Scheduled first.
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: { name: production }
value: 9000
description: Services. Preempts batch and best-effort pods.
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: { name: batch }
value: 5000
preemptionPolicy: Never
description: Jobs that can wait and be restarted.
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: { name: best-effort }
value: 0
preemptionPolicy: Never
description: Needs no quota, and is preempted first.
---
apiVersion: v1
kind: ResourceQuota
metadata: { name: monitoring, namespace: default }
spec:
  hard: { requests.cpu: '1', requests.memory: 1Gi }
  scopeSelector:
    matchExpressions: [{ scopeName: PriorityClass, operator: In, values: [monitoring] }]
---
apiVersion: v1
kind: ResourceQuota
metadata: { name: production, namespace: default }
spec:
  hard: { requests.cpu: '4', requests.memory: 8Gi }
  scopeSelector:
    matchExpressions: [{ scopeName: PriorityClass, operator: In, values: [production] }]
---
apiVersion: v1
kind: ResourceQuota
metadata: { name: batch, namespace: default }
spec:
  hard:
    requests.cpu: '16'
    requests.memory: 32Gi
    # The quota for reclaimed resources, which other pods have requested but do not use. The add-on `capacity` offers
    # these resources to batch pods. CPU is in millicores.
    requests.kubernetes.io/batch-cpu: '16000'
    requests.kubernetes.io/batch-memory: 32Gi
  scopeSelector:
    matchExpressions: [{ scopeName: PriorityClass, operator: In, values: [batch] }]
---
apiVersion: v1
kind: ResourceQuota
metadata: { name: system-critical, namespace: kube-system }
spec:
  hard: { pods: 1M }
  scopeSelector:
    matchExpressions:
      - { scopeName: PriorityClass, operator: In, values: [system-cluster-critical, system-node-critical] }
