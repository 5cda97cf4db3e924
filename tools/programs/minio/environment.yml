# MinIO, the S3 server in which the disaster drill keeps its backups.
channels:
  - conda-forge
dependencies:
  - minio-server=2025.01.20.14.49.07
