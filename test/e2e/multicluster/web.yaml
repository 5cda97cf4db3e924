apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  replicas: 4
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web } }
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: web
          image: localhost/busybox:test
          command: [sh, -c, 'echo $GREETING | tee /tmp/index.html; exec httpd -f -p 8080 -h /tmp']
          env: [{ name: GREETING, value: hello }]
---
apiVersion: apps.clusternet.io/v1alpha1
kind: Globalization
metadata: { name: north }
spec:
  clusterAffinity: { matchLabels: { region: north } }
  overridePolicy: ApplyNow
  feed: { apiVersion: apps/v1, kind: Deployment, namespace: default, name: web }
  overrides:
    - name: greeting
      type: JSONPatch
      value: '[{"op": "replace", "path": "/spec/template/spec/containers/0/env/0/value", "value": "moin"}]'
---
apiVersion: apps.clusternet.io/v1alpha1
kind: Subscription
metadata: { name: web }
spec:
  schedulingStrategy: Dividing
  dividingScheduling: { type: Static }
  subscribers:
    - { clusterAffinity: { matchLabels: { region: north } }, weight: 2 }
    - { clusterAffinity: { matchLabels: { region: south } }, weight: 1 }
  feeds:
    - { apiVersion: apps/v1, kind: Deployment, namespace: default, name: web }
