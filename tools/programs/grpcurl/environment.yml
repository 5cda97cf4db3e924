# grpcurl, which finds the services of the store and the API server by reflection.
channels:
  - conda-forge
dependencies:
  - grpcurl=1.9.3
