# The real DNS server and ingress controller of the swap matrix, and Prometheus, which `make test-long` installs with micromamba.
channels:
  - conda-forge
dependencies:
  - coredns=1.8.4
  - prometheus=2.34.0
  - traefik=3.7.1
