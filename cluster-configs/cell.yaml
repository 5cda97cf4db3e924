# A Borg cell on one machine: five members, of which any two may die; priority bands with quota; a scheduler that packs.
# docs/borg.md explains it, and docs/reference/cluster-config.md says what each field means.
name: cell
processes: separate
ports: auto

brain:
  members: [{ name: brain-1 }, { name: brain-2 }, { name: brain-3 }, { name: brain-4 }, { name: brain-5 }]

apiServers: [{ name: apiserver-1 }, { name: apiserver-2 }, { name: apiserver-3 }]
schedulers: 2
controllers: 2
kubelets: [{ name: node-1 }, { name: node-2 }, { name: node-3 }]

schedulerConfig: schedulers/cell.yaml
admissionConfig: cell/admission.yaml
initialObjects: cell/bands.yaml

# Kubernetes' defaults, which leave time for thousands of nodes to report.
electionTtlSeconds: 15
nodes: { monitorGraceSeconds: 50, podEvictionSeconds: 300 }
