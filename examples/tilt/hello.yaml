apiVersion: apps/v1
kind: Deployment
metadata: { name: hello }
spec:
  selector:
    matchLabels: { app: hello }
  template:
    metadata:
      labels: { app: hello }
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: hello
          image: hello
          readinessProbe: { tcpSocket: { port: 8080 }, periodSeconds: 1 }
---
apiVersion: v1
kind: Service
metadata: { name: hello }
spec:
  type: LoadBalancer
  selector: { app: hello }
  ports: [{ port: 8080 }]
