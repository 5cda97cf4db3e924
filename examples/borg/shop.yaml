# Work for machines.yaml: a few large pods and many small ones.
apiVersion: apps/v1
kind: Deployment
metadata: { name: search }
spec:
  replicas: 3
  selector:
    matchLabels: { app: search }
  template:
    metadata:
      labels: { app: search }
    spec:
      containers:
        - { name: main, image: search, resources: { requests: { cpu: '6', memory: 20Gi } } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  replicas: 16
  selector:
    matchLabels: { app: web }
  template:
    metadata:
      labels: { app: web }
    spec:
      containers:
        - { name: main, image: web, resources: { requests: { cpu: '1', memory: 2Gi } } }
