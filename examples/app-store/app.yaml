apiVersion: batch/v1
kind: Job
metadata: { name: app }
spec:
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      containers:
        - name: app
          image: app-store:dev
          command: [node, app.mjs]
          env:
            - { name: FLOTILLA_STORE_ENDPOINTS, value: 'store-0.store:2379,store-1.store:2379,store-2.store:2379' }
            - { name: FLOTILLA_STORE_CACERT, value: /tls/ca.crt }
            - { name: FLOTILLA_STORE_CERT, value: /tls/app-client.crt }
            - { name: FLOTILLA_STORE_KEY, value: /tls/app-client.key }
          volumeMounts: [{ name: tls, mountPath: /tls }]
      volumes: [{ name: tls, secret: { secretName: app-tls } }]
