# The tests of the eight groups that `make conformance SUITE=other` leaves out. No conformance test is left out.
#
# A test may be listed only if it is disruptive; needs a cloud, SSH, special hardware or a feature gate that is off by
# default; asserts internals of the Go programs; or has failed on the real Kubernetes with the same images.
# `labels` are Ginkgo labels, `tests` are parts of full names, and `patterns` are regular expressions for those.
# An entry with `without` applies only on a machine that lacks what it names.

- reason: They are disruptive.
  labels: [Disruptive]

- reason: They need a feature gate that is off by default. Of those gates, Flotilla has GenericWorkload on.
  labels: [Feature:OffByDefault]
  except: 'FeatureGate: consistsOf GenericWorkload'

- reason: They need resource.k8s.io/v1beta1 or v1beta2, which kube-apiserver does not serve by default.
  tests: [with v1beta1 API supports, with v1beta2 API supports]

- reason: They need the feature gates StorageVersionAPI and CBORServingAndStorage, which are off by default.
  labels: [Feature:StorageVersionAPI, Feature:CBOR]

- reason: It asserts the names of kube-apiserver's start-up hooks.
  tests: [health handlers should contain necessary checks]

- reason: They need a cloud's load balancers, or GPUs.
  labels: [Feature:LoadBalancer, Feature:GPUDevicePlugin]

- reason: They need SSH.
  tests: [should return the kubelet logs since the current date and time]

- reason: They look for CoreDNS's pods, and edit its Corefile.
  tests: [DNS configMap nameserver]

- reason: It looks for a process that is named `kubelet`.
  labels: [Feature:KubeletInUserNamespace]

- reason: They need the kubelet's setting enableSystemLogQuery, which is off by default, and fail on Kubernetes too.
  patterns:
    ['NodeLogQuery\] should return the (kubelet logs( for the current boot)?|error with an empty --query option)$']

- reason: They read a volume at its path in the Go kubelet's private directory.
  tests: [should support volume SELinux relabeling]

- reason: They need the internet, and fail on Kubernetes too.
  labels: [Feature:Networking-IPv4, Feature:Networking-IPv6, Feature:Networking-DNS]

- reason: It needs a credential provider and its private registry, and fails on Kubernetes too.
  labels: [Feature:KubeletCredentialProviders]

- reason: It needs --terminated-pod-gc-threshold=100, and fails on Kubernetes too.
  labels: [Feature:PodGarbageCollector]

- reason: They expect an oom_score_adj of -997 in a restarted container, and fail on Kubernetes too.
  without: CAP_SYS_RESOURCE
  patterns:
    - 'guaranteed qos .* (cpu|mem) restart .*resizing cpu & mem in'
    - 'guaranteed qos .* cpu (& mem )?restart .*resizing (only pod-level )?cpu( \[|$)'
    - 'guaranteed qos .* mem restart .*resizing (only pod-level )?mem( \[|$)'

- reason: It adds a dummy interface, and fails on Kubernetes too.
  without: dummy interfaces
  tests: [PrivilegedPod should enable privileged commands]

- reason: Their servers can't listen, so they fail or skip themselves on Kubernetes too.
  without: SCTP
  labels: [Feature:SCTPConnectivity]

- reason: It needs a runtime handler named `test-handler`, and fails on Kubernetes too.
  tests: [should run a Pod requesting a RuntimeClass with scheduling with taints]

- reason: It fails once another test has filled kubectl's discovery cache, on Kubernetes too.
  tests: [kubectl explain works for CR with the same resource name as built-in object]
