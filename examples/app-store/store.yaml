apiVersion: v1
kind: ConfigMap
metadata: { name: store }
data:
  ETCD_DATA_DIR: /data/store
  ETCD_AUTO_COMPACTION_RETENTION: 1h
  ETCD_INITIAL_CLUSTER: store-0=https://store-0.store:2380,store-1=https://store-1.store:2380,store-2=https://store-2.store:2380
  # Members without data never found a store, unless the ConfigMap store-founding overrides this.
  ETCD_INITIAL_CLUSTER_STATE: existing
  ETCD_LISTEN_METRICS_URLS: http://127.0.0.1:2381

  ETCD_LISTEN_CLIENT_URLS: https://0.0.0.0:2379
  ETCD_CERT_FILE: /tls/store-server.crt
  ETCD_KEY_FILE: /tls/store-server.key
  ETCD_TRUSTED_CA_FILE: /tls/ca.crt
  ETCD_CLIENT_CERT_AUTH: 'true'

  ETCD_LISTEN_PEER_URLS: https://0.0.0.0:2380
  ETCD_PEER_CERT_FILE: /tls/store-peer.crt
  ETCD_PEER_KEY_FILE: /tls/store-peer.key
  ETCD_PEER_TRUSTED_CA_FILE: /tls/ca.crt
  # Pods change their addresses, so a peer is recognized by its common name, which no client's certificate has.
  ETCD_PEER_CERT_ALLOWED_CN: flotilla-member
  ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION: 'true'
---
apiVersion: v1
kind: Service
metadata: { name: store }
spec:
  clusterIP: None
  publishNotReadyAddresses: true # Members must find each other to become ready.
  selector: { app: store }
  ports: [{ name: client, port: 2379 }, { name: peer, port: 2380 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: store }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: store } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: store }
spec:
  replicas: 3
  serviceName: store
  podManagementPolicy: Parallel # No member is ready without a majority.
  selector: { matchLabels: { app: store } }
  template:
    metadata: { labels: { app: store } }
    spec:
      automountServiceAccountToken: false
      securityContext: { fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch }
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector: { matchLabels: { app: store } }
      containers:
        - name: store
          image: app-store:dev
          envFrom:
            - configMapRef: { name: store }
            - configMapRef: { name: store-founding, optional: true }
          env:
            - { name: ETCD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: ETCD_ADVERTISE_CLIENT_URLS, value: 'https://$(ETCD_NAME).store:2379' }
            - { name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: 'https://$(ETCD_NAME).store:2380' }
          resources: { limits: { memory: 512Mi } }
          readinessProbe:
            exec: { command: [wget, -qO-, 'http://127.0.0.1:2381/readyz'] }
            periodSeconds: 2
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tls, mountPath: /tls }
      volumes:
        - { name: tls, secret: { secretName: store-tls } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 4Gi } } }
