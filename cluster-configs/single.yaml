# yaml-language-server: $schema=../docs/reference/cluster-config.schema.json
# The smallest cluster, and the default of `flotilla up`. It runs one replica of each component, all in one process. The
# components still communicate over sockets. If pods have their own network, the node agents run inside that network,
# each in a separate process.
name: single
processes: one
ports: auto

store:
  members:
    - name: store-1

apiServers:
  - name: apiserver-1

schedulers: 1
controllers: 1
dns: 1

kubelets:
  - name: node-1
