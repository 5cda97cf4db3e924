apiVersion: apps.clusternet.io/v1alpha1
kind: HelmChart
metadata: { name: sign }
spec: { repo: 'http://203.0.113.1:8080', chart: sign, version: 1.0.0, targetNamespace: default }
---
apiVersion: apps.clusternet.io/v1alpha1
kind: Subscription
metadata: { name: sign }
spec:
  subscribers: [{ clusterAffinity: {} }]
  feeds:
    - { apiVersion: apps.clusternet.io/v1alpha1, kind: HelmChart, namespace: default, name: sign }
