# The real DNS server and ingress controller of the swap matrix, which `make test-long` installs with micromamba.
channels:
  - conda-forge
dependencies:
  - coredns=1.8.4
  - traefik=3.7.1
