# kubectl, helm and the real Kubernetes, which `make tools` installs with micromamba.
channels:
  - conda-forge
dependencies:
  - kubernetes-client=1.34.3
  - kubernetes-server=1.34.3
  - kubernetes-helm=4.2.0
