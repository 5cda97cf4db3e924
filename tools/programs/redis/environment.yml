# Redis, which `make test-long` runs in a compose project.
channels:
  - conda-forge
dependencies:
  - redis-server=8.8.0
