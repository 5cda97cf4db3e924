# The tests of the eight groups that `make conformance SUITE=other` leaves out. No conformance test is left out.
#
# A test may be listed only if it is disruptive; needs a cloud, SSH, special hardware or a feature gate that is off by
# default; asserts internals of the Go programs; or has failed on the real Kubernetes with the same images.
# `labels` are Ginkgo labels, and `tests` are parts of full names.

- reason: They are disruptive.
  labels: [Disruptive]

- reason: They need a feature gate that is off by default.
  labels: [Feature:OffByDefault]

- reason: They need the feature gates StorageVersionAPI and CBORServingAndStorage, which are off by default.
  labels: [Feature:StorageVersionAPI, Feature:CBOR]

- reason: It asserts the names of kube-apiserver's start-up hooks.
  tests: [health handlers should contain necessary checks]
