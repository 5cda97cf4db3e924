# buildah, beside which test/differential/build/ builds its Dockerfiles.
channels:
  - conda-forge
dependencies:
  - buildah=1.43.0
  - libsqlite
