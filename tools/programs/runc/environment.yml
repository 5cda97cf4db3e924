# A runc that supports idmapped mounts, which containerd 2 needs for `hostUsers: false`. Debian 12's is too old.
channels:
  - conda-forge
dependencies:
  - runc=1.4.1
