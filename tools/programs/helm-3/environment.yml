# Helm 3, with which the multicluster agent must also work.
channels:
  - conda-forge
dependencies:
  - kubernetes-helm=3.18.5
