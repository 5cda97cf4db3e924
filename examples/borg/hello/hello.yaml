# A Borg job in the production band. Each pod is an alloc: a task writes a log, and a second task beside it reads that log.
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: hello }
spec:
  serviceName: hello
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: hello }
  template:
    metadata:
      labels: { app: hello }
    spec:
      priorityClassName: production
      terminationGracePeriodSeconds: 1
      volumes: [{ name: logs, emptyDir: {} }]
      containers:
        - name: task
          # The image "none" runs the machine's own programs.
          image: none
          command: [sh, -c, 'echo "hello from $(hostname)" > /logs/task.log; exec sleep infinity']
          volumeMounts: [{ name: logs, mountPath: /logs }]
          resources: { requests: { cpu: 100m, memory: 32Mi } }
        - name: logsaver
          image: none
          command: [tail, -F, /logs/task.log]
          volumeMounts: [{ name: logs, mountPath: /logs }]
          resources: { requests: { cpu: 10m, memory: 16Mi } }
---
# Gives each task a name.
apiVersion: v1
kind: Service
metadata: { name: hello }
spec:
  clusterIP: None
  selector: { app: hello }
