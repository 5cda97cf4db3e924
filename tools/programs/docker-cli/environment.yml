# The `docker` command, which the tests of Swarm's API drive.
channels:
  - conda-forge
dependencies:
  - docker-cli=29.5.2
