# buildah, beside which test/build/ builds its Dockerfiles.
channels:
  - conda-forge
dependencies:
  - buildah=1.43.0
  - libsqlite
