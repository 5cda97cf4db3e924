apiVersion: apps/v1
kind: Deployment
metadata: { name: greeter, namespace: default }
spec:
  replicas: 2
  selector: { matchLabels: { app: greeter } }
  template:
    metadata: { labels: { app: greeter } }
    spec:
      serviceAccountName: greeter
      containers:
        - name: greeter
          image: greeter:dev
          readinessProbe: { httpGet: { path: /readyz, port: 8080 }, periodSeconds: 2 }
          livenessProbe: { httpGet: { path: /livez, port: 8080 }, failureThreshold: 6 }
