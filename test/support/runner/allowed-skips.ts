/**
 * The only skips that CI accepts. `check-skips.ts` fails a file for any other skip or TODO, and for a listed test that
 * is no longer skipped.
 */

export interface AllowedSkips {
  /** The exact reason that the tests give for being skipped. */
  readonly reason: string;
  /**
   * Maps the end of a test file's path to the titles of its skipped tests. A title may begin with those of its parents:
   * `outer > inner`.
   */
  readonly tests: Readonly<Record<string, readonly string[]>>;
  /** True if these tests run on some machines. Default: false. */
  readonly dependsOnMachine?: boolean;
}

const fullSize = 'runs at the full size: make test-long';

export const allowedSkips: readonly AllowedSkips[] = [
  // These tests run only in the full-size suite. They are expensive variants of scenarios that CI runs, or they check
  // time limits that hold only on an idle machine.
  {
    reason: fullSize,
    tests: {
      'store-server/test/cluster/failover.long.test.ts': [
        'a member that restarts under write load needs only one snapshot, and then catches up from the log',
        'a lease still expires after the leader is killed, but not before its TTL has passed',
      ],
      'limits/deadlines.long.test.ts': ['a client or a server may take as long as the docs say, and no longer'],
      'api-client/test/response-boundaries.test.ts': ['the limit on the bytes of a REST response is 524288000'],
      'services/large-answers.test.ts': ['the limit on the keys that a write compares is 5000000'],
      'differential/id-tokens.test.ts': ['the --oidc flags give the same verdicts as in kube-apiserver'],
      'official/official.long.test.ts': ["a local cluster passes Kubernetes' conformance tests"],
      'membership-process.long.test.ts': [
        'a cluster grows from three members to five and shrinks to one under load without losing an acknowledged write',
      ],
      'simulator/test/seeds.long.test.ts': [
        'the first 300 simulator seeds pass every check, and together reach every situation that the simulator is meant to cover',
      ],
      'multicluster/test/apps/deploying.test.ts': [
        "a Subscription that deploys 500 templates, two of them about 1 MB, creates no object that exceeds the store's size limit",
      ],
      'kubectl-openapi.integration.test.ts': [
        "each additional kubectl version installed for the tests can apply, diff and explain using the API server's OpenAPI documents",
      ],
      'containerd-runtime.long.test.ts': [
        'pods keep running when containerd is killed and restarted, and the kubelet reconnects to it',
      ],
      'machine-node.long.test.ts': [
        'sandbox: pods get healthy devices, and keep them when the kubelet restarts',
        'containerd: pods get healthy devices, and keep them when the kubelet restarts',
      ],
      'runtime/test/process/compliance.integration.test.ts': ['as a user without subordinate IDs'],
      'sandbox-compliance.long.test.ts': ['as root'],
      'cli/test/up.long.test.ts': [
        'the commands that flotilla up suggests work as printed when it is run with --detach and --state-dir',
        'flotilla up fails, and leaves no process running, if a store member refuses its data directory',
        "a local cluster's store uses TLS unless the config says tls: false, and an existing store cannot switch to TLS",
      ],
      'build/run.long.test.ts': ['RUN can install a package with apt-get', 'as a user with subordinate IDs'],
      'test/chaos/chaos.long.test.ts': [
        'killing a chaos round that runs in network namespaces leaves no namespace behind',
        'a Deployment finishes its rolling updates correctly while leaders are killed repeatedly',
      ],
      'chaos/cluster/chaos.long.test.ts': [
        'a five-machine cluster with the containerd runtime passes all checks in every chaos round',
      ],
      'components/containerd-2.long.test.ts': [
        'pods with hostUsers: false run in their own user namespace on containerd 2',
      ],
      'components/own-store.long.test.ts': [
        "the API server and client tests, other than the write and watch-resume tests, pass with Flotilla's store in place of etcd",
      ],
      'components/small-disk.test.ts': [
        "a three-member store loses nothing when one member's disk suddenly fills up during writes to its state database",
      ],
      'containers/comparison.long.test.ts': [
        'a container in the sandbox runtime, run as root, differs from one in containerd only as docs/reference/pods.md lists',
        'for a user without subordinate UIDs, a container in the rootless sandbox runtime differs from a containerd container only as docs/reference/pods.md lists',
      ],
      'containers/real-programs.long.test.ts': ['real server programs run in the pods of a rootless sandbox cluster'],
      'pods/pods.long.test.ts': ['pods behave as Kubernetes specifies on the containerd runtime'],
      'csi/csi.long.test.ts': [
        "the upstream kubelet makes the same CSI calls as Flotilla's kubelet does with either the sandbox runtime or containerd",
      ],
      'differential/compose/compose.long.test.ts': [
        'Compose projects have the same histories on Flotilla as on Docker',
      ],
      'e2e/machines/addresses.long.test.ts': [
        'the virtual IP address moves when the Flotilla processes of its holder are killed',
        'the virtual IP address moves when only the control-plane process of its holder is frozen with SIGSTOP',
        'the virtual IP address moves when only the agent process of its holder is frozen with SIGSTOP',
        'a server that shuts down cleanly releases the virtual IP address',
        'the virtual IP address moves to another server when its holder is cut off by a network partition',
        'the holder of the virtual IP address keeps serving on it while the store has no quorum',
        'the virtual IP address moves to another server when its holder loses power or leaves the cluster',
      ],
      'e2e/cell/cell.long.test.ts': [
        'a Borg-style cluster keeps accepting writes while two store members, including the leader, are down',
        'restarting a Borg-style cluster keeps edits to a preconfigured ResourceQuota, and recreates a deleted preconfigured PriorityClass',
      ],
      'e2e/compose/compose.long.test.ts': [
        'compose scales services, removes orphans, applies rebuilds, restarts replicas and rolls back a failed update',
        'a restart by compose watch keeps the files that were synced earlier',
        'compose run handles large outputs, terminals, signals and published ports',
        "compose cp and kill work on a project's services, and up recreates a service whose image has changed",
        'compose up reports why it is waiting when a volume is missing',
        "compose push and pull transfer a project's images to and from a registry",
        'compose runs the guestbook example with nginx, Node.js, PostgreSQL, Redis and a migration',
        'flotilla compose runs a project for a user without subordinate ids',
        "files in existing compose volumes and bind mounts stay usable after a service switches to running with the host user's uid",
        "compose run, compose cp and an upgrade of Flotilla preserve a service's files and their owners",
      ],
      'e2e/failover/fences.test.ts': [
        "a deposed leader's write succeeds once the fencing check is removed from the API server, which shows that this check is what stops it",
      ],
      'e2e/lifecycle/daily-clusters.long.test.ts': [
        'a three-node cluster moves the pods off a stopped node, and can be restarted with one node',
      ],
      'e2e/lifecycle/dev-loop.long.test.ts': [
        "a restarted cluster remembers its manifests folder, its enabled add-ons and the registry's port",
        'Tilt deploys examples/tilt to the local cluster, and redeploys it after an edit',
      ],
      'e2e/lifecycle/graceful-stop.long.test.ts': [
        'a cluster with separate component processes and the process runtime shuts its pods down gracefully',
      ],
      'e2e/lifecycle/killed-up.long.test.ts': [
        'with keepPods, pods keep running after `flotilla up` is killed, and the next `flotilla up` adopts them',
      ],
      'e2e/lifecycle/local-upkeep.long.test.ts': [
        'a local cluster keeps working after the clock is set back to a time before the cluster was created',
      ],
      'e2e/lifecycle/oldest-node.test.ts': [
        "a different Node.js version creates its own cache of compiled code, and leaves the oldest version's cache alone",
      ],
      'e2e/lifecycle/second-day.long.test.ts': [
        'a cluster starts although a failing admission webhook rejects every write, and becomes ready once the webhook is deleted',
        "no pod is lost when the cluster's pod and Service CIDRs change while a failing admission webhook rejects writes to Nodes",
      ],
      'e2e/lifecycle/ssh-login.long.test.ts': [
        "logging out of SSH stops the cluster's pods gracefully",
        'a cluster survives a logout after `loginctl enable-linger`, and survives a reboot after `flotilla up --service`',
        'without a user D-Bus session, flotilla up warns that pods get no cgroups and that logind will kill the cluster',
      ],
      'e2e/lifecycle/user-service.long.test.ts': [
        "a cluster's systemd unit is updated when its project moves, and is removed when the cluster is destroyed",
      ],
      'e2e/profiles/profiles.long.test.ts': [
        'container',
        'unconfined-container',
        'no-sandbox',
        'macos',
        'minimal',
      ].flatMap((name) => [`${name}: the README and the first tutorial work`, `${name}: make test passes`]),
      'e2e/backups/backups.long.test.ts': [
        'exactly one server takes the scheduled backup after the server that configured the schedule is lost',
      ],
      'e2e/machines/cluster.test.ts': [
        'flotilla status and the API server both report the port when a firewall blocks a kubelet',
        'flotilla join fails and names UDP port 10244 when a firewall blocks the pod network',
        'every server can reach the kubelet of every machine for logs, exec and metrics',
        'an open connection to the ingress controller survives a restart of the node agent, and the controller is restarted if it is killed',
        'disabling or enabling the ingress add-on on one server takes effect on all machines',
        "a claim is backed by a directory on its pod's machine, which goes to the trash with the claim and can be purged",
        'an image that a server pulled with an image pull Secret is not shared with other machines',
        'a shared image still runs after the server that loaded it loses power',
        'while one of three servers is dead, a healthy server cannot leave, but the dead server can be removed',
        'flotilla leave removes a server from the store, and requires --force on the last server',
      ],
      'e2e/failover/slow-set-up.long.test.ts': [
        'flotilla init, joining a worker and a rollout all succeed when the CPU is limited to 5 % of a core',
        'flotilla init, joining two more servers and a rollout all succeed when each disk sync takes 500 ms',
        'five machines that share a quarter of a core form a cluster and finish a rollout',
        'flotilla up and a rollout succeed with 5 % of a core',
        'flotilla up and a rollout succeed with 500 ms disk syncs',
      ],
      'e2e/machines/failover.long.test.ts': [
        'a cluster tolerates pauses, crashes, restarts and the power loss of its machines',
        'the docker CLI operates a cluster of three machines as a Swarm',
      ],
      'e2e/machines/firewalls.long.test.ts': [
        'flotilla join names the firewall that blocks it, and prints commands that open the blocked ports',
        'a cluster works when firewalld on the server and ufw on the worker are enabled after the cluster was created',
      ],
      'e2e/machines/recovery.long.test.ts': [
        'status, snapshots, backup, recover and restore work in a cluster of three servers and a worker',
      ],
      'e2e/machines/set-up.long.test.ts': [
        'flotilla join names the port that a firewall blocks, and rolls back',
        'servers recover after their IP addresses change, and a worker reconnects by running flotilla join again',
        'in a cluster of five servers all five are voters, and the store tolerates the loss of two',
        'a running server renews its certificates after they have expired, and after the clock was set back',
        "a server can join and leave a cluster that uses external etcd, and can then restore that cluster's backup into Flotilla's own store",
        'under systemd, init installs a unit that can be restarted without restarting pods, and leave removes the unit',
      ],
      'e2e/machines/shutdown.long.test.ts': [
        'a system shutdown stops a pod gracefully even if the flotilla unit was stopped earlier',
        'image garbage collection under disk pressure keeps shared and locally loaded images',
        "with containerd and without systemd, a machine stops its pods gracefully and keeps the user's images",
      ],
      'e2e/machines/status.long.test.ts': ['flotilla status diagnoses faults on a server and a worker'],
      'e2e/machines/unready-server.long.test.ts': [
        'a server that is not ready is removed from the endpoints of the default/kubernetes Service',
      ],
      'e2e/machines/volumes.long.test.ts': [
        'after the source node loses power during a volume move, the database restarts on that node with all its data',
        'when the target node loses power during a volume move, the database stays on the source node with all its data',
        'a moved volume survives a power loss on its new node, and cannot be moved or reset while that node is down',
      ],
      'e2e/monitoring/monitoring.test.ts': [
        'a real Prometheus scrapes all components, and rules modeled on kube-prometheus return results',
        'when pods run in cgroups, Prometheus also collects their CPU throttling and block I/O metrics',
      ],
      'e2e/multicluster/deploying.test.ts': [
        'a multicluster parent stores at most 32 MiB of templates (objects to deploy to child clusters) per namespace',
        "the multicluster agent's periodic poll repairs drift in a Helm release without any trigger",
      ],
      'e2e/multicluster/fleet.long.test.ts': [
        'logs, exec and port-forward reach child laptop through a parent server that does not hold its tunnel, and show its overrides',
        'logs, exec and port-forward reach child real through a parent server that does not hold its tunnel, and show its overrides',
        'child clusters reconnect to another parent server when one loses power, and none of them is tainted',
        'no child cluster is tainted because of an outage of the whole parent',
      ],
      'e2e/multicluster/hostile.test.ts': ['the multicluster hub and agent reconnect after the cluster restarts'],
      'e2e/lifecycle/hostile-profile.long.test.ts': [
        'the end-to-end tests of local clusters pass with an unusual umask, ulimits and environment variables, and with cluster state on ramfs',
      ],
      'e2e/lifecycle/hostile-shell.long.test.ts': [
        '`flotilla up` waits for a `down` in progress, and two concurrent `destroy` commands run one after the other',
      ],
      'e2e/networking/machine-access.long.test.ts': [
        'programs on the host reach the load balancers and host ports of a cluster that runs as root',
      ],
      'e2e/readme.long.test.ts': [
        '`make up` starts three nodes and a web server',
        "the README's commands for several machines work as root under systemd",
      ],
      'tutorials/tutorials.long.test.ts': [
        'the tutorial replicated-core.md works as written for a non-root user',
        'the laptop tutorial works as written for a non-root user',
        'the production tutorial works as written for root on three machines',
      ],
      'e2e/sandbox-cluster.long.test.ts': [
        'three replicas each of BusyBox httpd, a Python server and a Go server can all listen on port 80',
        'images are pulled from the mirror that the `images.registries` setting names',
        'a pod with the pull policy Always runs the image that was pushed to the registry add-on',
        'buildah, run as root, pulls from and pushes to the registry add-on',
        'docker service create, scale, update and rollback wait until the service has converged',
        "a Swarm service outside a stack can use the stack's network, secret and config",
      ],
      'e2e/security/descriptors.test.ts': [
        'flotilla up leaks no descriptors: no config, sandbox runtime, as an ordinary user',
        'flotilla up leaks no descriptors: no config, process runtime, as root',
        'flotilla up leaks no descriptors: no config, process runtime, as an ordinary user',
        'flotilla up leaks no descriptors: single.yaml, sandbox runtime, as root',
        'flotilla up leaks no descriptors: single.yaml, sandbox runtime, as an ordinary user',
        'flotilla up leaks no descriptors: single.yaml, process runtime, as root',
        'flotilla up leaks no descriptors: local.yaml, sandbox runtime, as root',
        'flotilla up leaks no descriptors: local.yaml, process runtime, as root',
        'flotilla up leaks no descriptors: local.yaml, process runtime, as an ordinary user',
      ],
      'e2e/security/hostile-pods.long.test.ts': [
        'the default cluster, run as root with cgroups, withstands attacks by hostile pods > files that a pod writes count against its ephemeral-storage limit, however the pod hides them',
        "the default cluster, run as root with cgroups, withstands attacks by hostile pods > a fork bomb stops at the pod's process limit, which is 4096 unless the node configures another",
        'the default cluster, run as root with cgroups, withstands attacks by hostile pods > a pod that tries to kill every process affects no process outside the pod',
        'the default cluster, run as root with cgroups, withstands attacks by hostile pods > a pod with a shared PID namespace cannot learn anything about the node from its init process',
        "the default cluster, run as root with cgroups, withstands attacks by hostile pods > a container that is starting in a shared PID namespace does not expose the node's mounts to the other containers",
        'the default cluster, run as root with cgroups, withstands attacks by hostile pods > a subPath through a symlink does not reveal whether a path exists on the host',
        'the default cluster, run as root with cgroups, withstands attacks by hostile pods > a pod cannot use keyrings, the kernel log, sysctls, mounts or user namespaces, with or without a seccomp profile',
        'the default cluster, run as root with cgroups, withstands attacks by hostile pods > a pod cannot reach loopback ports or abstract sockets of the host or of another pod',
        "the default cluster, run as root with cgroups, withstands attacks by hostile pods > a pod under Pod Security baseline cannot use the image `none`, which exposes the host's programs",
        "the default cluster, run as root with cgroups, withstands attacks by hostile pods > Secret volumes are stored in memory, and no file on disk outside the store contains a Secret's value",
        'a node that uses containerd withstands attacks by hostile pods',
      ],
      'e2e/workloads/dashboard.long.test.ts': [
        'the dashboard page fits the width of a phone and of a laptop',
        'the dashboard shows additional pages when the compose and capacity add-ons are enabled',
        'the dashboard can open the list of every kind, and the first object in each list',
        'the dashboard restarts a StatefulSet and rolls it back',
        'the dashboard restarts a DaemonSet and rolls it back',
        'the dashboard reconnects after the API server is killed, and renders 1000 pods with few DOM elements',
        'the dashboard shows a store member that does not respond as down',
      ],
      'embedding/ci-jobs.long.test.ts': [
        'the commands of the example GitLab job start a cluster without the sandbox, deploy to it and stop it',
      ],
      'embedding/every-node.long.test.ts': ['the packed npm package works on all older supported releases of Node'],
      'embedding/flotilla-store.test.ts': [
        'the failover example in docs/guides/testing.md works, and its process exits by itself',
        'the type declarations of flotilla/store are complete and compile in strict mode',
      ],
      'embedding/installed-package.test.ts': ['npx flotilla up runs a pod on a system that imitates macOS'],
      'embedding/operator-manifests.long.test.ts': ["the example operator's manifests run on Flotilla"],
      'embedding/test-runners.test.ts': ['the example test for Vitest passes'],
      'guests/arm64.long.test.ts': ['the sandbox runtime and the store work in a virtual machine with an arm64 kernel'],
      'guests/cgroup-v2.long.test.ts': [
        'pods behave correctly on containerd and the sandbox runtime in a virtual machine with cgroup v2',
      ],
      'guests/nfs.long.test.ts': ['NFS volumes work on containerd and the sandbox runtime in a virtual machine'],
      'guests/wireguard.long.test.ts': ["the tunnel works with the kernel's WireGuard"],
      'interop/helm.test.ts': [
        'Helm installs the default chart from `helm create`, with autoscaling and ingress enabled',
      ],
      'interop/kubectl.long.test.ts': ['everyday commands work with each kubectl release installed on this machine'],
      'upgrade/local-cluster.long.test.ts': [
        'upgrading a local cluster restarts each pod once, gracefully, and loses no data',
        'a local cluster with the keepPods setting is upgraded without restarting any pod',
        'a local cluster of format 0 with three store members is upgraded without a loss',
      ],
      'swap/swap.long.test.ts': [
        "a cluster that mixes Flotilla and upstream components accepts a new ServiceCIDR, and garbage-collects a deleted Deployment's pods",
        'all-real',
        'all-ours',
        'real-store',
        'real-controllers',
        'real-scheduler',
        'real-kubelet',
        'real-proxy',
        'real-dns',
        'real-ingress',
        'our-store',
        'our-apiserver',
        'our-controllers',
        'our-scheduler',
        'our-kubelet',
        'our-proxy',
        'our-dns',
        'our-ingress',
        "leases-on-real: Flotilla's and the upstream scheduler and controllers hand over leadership on kube-apiserver",
        "leases-on-ours: Flotilla's and the upstream scheduler and controllers hand over leadership on Flotilla's API server",
        'converted: the manifests from flotilla compose convert run on upstream Kubernetes',
        'odd-objects: randomly edited objects that kube-apiserver accepts crash no Flotilla component',
        "device-plugins: the upstream kubelet makes the device plugin calls that the test of Flotilla's kubelet expects",
        'move-in: a running cluster migrates its control plane from Kubernetes to Flotilla without replacing a pod',
        'move-out: a running cluster migrates its control plane from Flotilla to Kubernetes without replacing a pod',
      ],
    },
  },
  // CI skips the etcd conformance tests for a single store member, because it runs the same tests against three
  // members, which covers the same behavior.
  {
    reason: fullSize,
    tests: {
      'conformance/etcd/auth.test.ts': ['Auth: the etcd conformance tests pass against one member'],
      'conformance/etcd/cluster.test.ts': ['Cluster: the etcd conformance tests pass against one member'],
      'conformance/etcd/election.test.ts': ['Election: the etcd conformance tests pass against one member'],
      'conformance/etcd/http/gateway.test.ts': ['Gateway: the etcd conformance tests pass against one member'],
      'conformance/etcd/http/metrics.test.ts': [
        'Metrics: the etcd conformance tests pass against one member',
        'Metrics of feature gates: the etcd conformance tests pass against one member',
      ],
      'conformance/etcd/http/paths.test.ts': ['Paths: the etcd conformance tests pass against one member'],
      'conformance/etcd/permissions.test.ts': ['Auth: the etcd conformance tests pass against one member'],
      'conformance/etcd/http/peer-metrics.test.ts': [
        'Metrics of peers: the etcd conformance tests pass against one member',
      ],
      'conformance/etcd/http/web.test.ts': [
        'Websockets: the etcd conformance tests pass against one member',
        'CORS with all origins allowed: the etcd conformance tests pass against one member',
        'Web pages: the etcd conformance tests pass against one member',
        'HTTP upgrade requests: the etcd conformance tests pass against one member',
        'Allowed origins and hosts: the etcd conformance tests pass against one member',
      ],
      'conformance/etcd/kv/range.test.ts': ['Range: the etcd conformance tests pass against one member'],
      'conformance/etcd/kv/txn-rejections.test.ts': [
        'What Txn refuses: the etcd conformance tests pass against one member',
      ],
      'conformance/etcd/kv/txn.test.ts': ['Txn: the etcd conformance tests pass against one member'],
      'conformance/etcd/kv/write.test.ts': [
        'Put, DeleteRange, Compact: the etcd conformance tests pass against one member',
      ],
      'conformance/etcd/lease.test.ts': ['Lease: the etcd conformance tests pass against one member'],
      'conformance/etcd/limits.test.ts': ['Limits: the etcd conformance tests pass against one member'],
      'conformance/etcd/lock.test.ts': ['Lock: the etcd conformance tests pass against one member'],
      'conformance/etcd/maintenance.test.ts': ['Maintenance: the etcd conformance tests pass against one member'],
      'conformance/etcd/quota.test.ts': ['Quota: the etcd conformance tests pass against one member'],
      'conformance/etcd/tls.test.ts': [
        'TLS: the etcd conformance tests pass against one member',
        'Certificates as users: the etcd conformance tests pass against one member',
      ],
      'conformance/etcd/watch.test.ts': ['Watch: the etcd conformance tests pass against one member'],
      'interop/curl.test.ts': ['curl: the etcd conformance tests pass against one member'],
    },
  },
  // Building the Go programs takes some 20 minutes, and the Java client needs a JDK and Maven.
  {
    reason: 'needs a Go or Java build: make test-long',
    tests: {
      'conformance/h2spec.test.ts': ["Flotilla's HTTP/2 server passes all h2spec tests"],
      'differential/histories/histories.long.test.ts': [
        "Flotilla's control plane reaches the same state as that of Kubernetes after the same steps",
      ],
      'differential/life-cycles/life-cycles.long.test.ts': [
        "pods have the same life cycles under Flotilla's kubelet as under the real one",
      ],
      'differential/requests/requests.long.test.ts': [
        'the API server accepts and rejects the same requests as kube-apiserver, and returns the same objects and managedFields',
      ],
      'kubernetes/custom-resources.test.ts': [
        'the API server responds like the real apiextensions-apiserver to random CRDs and to writes of their objects',
      ],
      'kubernetes/managed-fields.test.ts': [
        'server-side apply gives configmaps the same managedFields as apimachinery after the same sequence of writes',
        'server-side apply gives services the same managedFields as apimachinery after the same sequence of writes',
        'server-side apply gives deployments the same managedFields as apimachinery after the same sequence of writes',
        'server-side apply gives pods the same managedFields as apimachinery after the same sequence of writes',
      ],
      'kubernetes/protobuf.test.ts': [
        "the protobuf codec encodes and decodes random objects of every kind exactly as Kubernetes' Go code does",
      ],
      'kubernetes/quantities.test.ts': [
        'parseQuantity and formatQuantity give the same canonical text, or the same error message, as apimachinery',
        'adding, subtracting and comparing quantities gives the same results as apimachinery',
      ],
      'kubernetes/strategic-merge-patch.test.ts': ['applyStrategicMergePatch gives the same results as apimachinery'],
      'networking/cert-manager.long.test.ts': [
        'cert-manager obtains certificates for a blocked Ingress and for one that redirects',
      ],
      'interop/aggregation.test.ts': [
        "the upstream apiextensions-apiserver works as an aggregated API server behind Flotilla's",
      ],
      'interop/client-libraries.test.ts': [
        'a client that uses java-fabric8 works against a cluster',
        'a client that uses controller-runtime works against a cluster',
        'a client that uses controller-runtime and a CRD that envtest installs works against a cluster',
      ],
      'interop/envtest.test.ts': [
        "an operator's envtest suite passes on flotilla envtest, whether the built-in controllers are disabled, partly enabled or all enabled",
      ],
    },
  },
  {
    reason: 'needs Node 20.18 or 22.9',
    dependsOnMachine: true,
    tests: { 'discovery/aggregation.test.ts': ["the server's own certificate is enough"] },
  },
  // The next two tests need SCTP or systemd. `test/e2e/guests/main.ts` can run them in a virtual machine that has Debian's
  // kernel and systemd.
  {
    reason: 'the kernel does not track connections of SCTP',
    dependsOnMachine: true,
    tests: {
      'components/dataplanes.test.ts': ["SCTP packets reach a Service's endpoint, and the replies reach the client"],
    },
  },
  {
    reason: 'systemd is not running',
    dependsOnMachine: true,
    tests: {
      'containerd-runtime.long.test.ts': [
        'with the systemd cgroup driver, a pod runs in a slice whose limits survive systemctl daemon-reload',
      ],
    },
  },
  {
    reason: 'systemd is running',
    dependsOnMachine: true,
    tests: {
      'containerd-runtime.long.test.ts': [
        'the containerd runtime rejects the systemd cgroup driver on a machine without systemd',
      ],
    },
  },
];

/**
 * These files run a sample of a long list of similar cases (`sampledTests`). The random seed determines the sample, so
 * the skipped cases cannot be listed by title.
 */
export const sampledFiles: readonly string[] = [
  'limits/kind-growth.long.test.ts',
  'limits/request-growth.long.test.ts',
  'sandbox-images.long.test.ts',
  'force-new-cluster.long.test.ts',
  'build/buildah.long.test.ts',
  'components/controllers.test.ts',
  'pods/pods.long.test.ts',
  'corruption/corruption.long.test.ts',
  'differential/registries.test.ts',
  'embedding/installed-package.test.ts',
  'growth/apiserver/cpu-time.long.test.ts',
  'growth/consumers/generated.long.test.ts',
  'hostile/http2-floods.test.ts',
];
