# Tilt, which runs examples/tilt.
channels:
  - conda-forge
dependencies:
  - tilt=0.36.3
