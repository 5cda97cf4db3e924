# MongoDB, which `make test-long` runs in a pod.
channels:
  - conda-forge
dependencies:
  - mongodb=8.3.7
