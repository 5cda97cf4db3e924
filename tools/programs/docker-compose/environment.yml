# Docker Compose, against which the loader of compose files is tested.
channels:
  - conda-forge
dependencies:
  - docker-compose=5.5.1
