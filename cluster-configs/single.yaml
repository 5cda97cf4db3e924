# The smallest cluster, and the default of `flotilla up`: one of everything, in one process. The components still speak over their sockets.
# Where pods have a network of their own, the agents of the node run in it, each a process.
name: single
processes: one
ports: auto

brain:
  members:
    - name: brain-1

apiServers:
  - name: apiserver-1

schedulers: 1
controllers: 1
dns: 1

kubelets:
  - name: node-1
