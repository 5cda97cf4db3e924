# Borg's priority bands, and the quota of the namespace `default` in each. Only the first two preempt, and only pods of the last two,
# which preempt nobody: so a preemption never causes another.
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
    # Reclaimed resources, which the add-on `capacity` offers. CPU is in millicores.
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
