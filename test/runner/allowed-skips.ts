/** The only skips that CI accepts. `check-skips.ts` fails a file for any other skip or TODO, and for an entry that no longer skips. */

export interface AllowedSkips {
  /** The reason that the tests give, exactly. */
  readonly reason: string;
  /** The end of a file's path → the titles of its skipped tests. A title may begin with those of its parents: `outer > inner`. */
  readonly tests: Readonly<Record<string, readonly string[]>>;
  /** True if these tests run on some machines. Default: false. */
  readonly dependsOnMachine?: boolean;
}

const fullSize = 'runs at the full size: make test-long';

export const allowedSkips: readonly AllowedSkips[] = [
  // Costly variants of scenarios that CI runs, and limits of time that hold only on a quiet machine.
  {
    reason: fullSize,
    tests: {
      'brain/test/cluster/failover.long.test.ts': [
        'a member that comes back under load gets one snapshot, and from then on the log',
        'a lease expires although the leader dies, and not before its time',
      ],
      'membership-process.long.test.ts': [
        'three members grow to five and shrink to one under load, and nothing acknowledged is lost',
      ],
      'simulator/test/seeds.long.test.ts': ['the first 300 seeds keep every promise, and reach every mark'],
      'multicluster/test/apps/deploying.test.ts': ['with 500 feeds no object grows until it cannot be stored'],
      'kubectl-openapi.test.ts': ['the other releases of kubectl on this machine'],
      'containerd-runtime.long.test.ts': ['a containerd that was killed comes back to its pods, and the kubelet to it'],
      'machine-node.long.test.ts': [
        'sandbox: pods get healthy devices, and keep them when the kubelet restarts',
        'containerd: pods get healthy devices, and keep them when the kubelet restarts',
      ],
      'runtime/test/process/compliance.test.ts': ['as a user without others'],
      'sandbox-compliance.long.test.ts': ['as root'],
      'cli/test/up.long.test.ts': [
        'the commands that up suggests work as printed, with --detach and --state-dir',
        'a data directory of another cluster is refused, with the way out',
        'the store wants certificates, unless the config has it in clear text, and stays what it began as',
      ],
      'build/run.long.test.ts': ['apt-get installs a package', 'as a user who is lent others'],
      'test/chaos/chaos.long.test.ts': [
        'a round in namespaces that is killed leaves none behind',
        'a deployment is rolled while whoever leads is killed',
      ],
      'chaos/cluster/chaos.long.test.ts': ['all rounds hold with the containerd runtime'],
      'components/containerd-2.long.test.ts': ['pods with hostUsers: false get users of their own on containerd 2'],
      'components/own-store.long.test.ts': ['the other files, on our store'],
      'components/small-disk.test.ts': [
        'a disk that fills at once catches the state of one member of three, and costs nothing',
      ],
      'containers/comparison.long.test.ts': [
        'the sandbox of root differs as listed',
        'the sandbox of a user without subordinate ids differs as listed',
      ],
      'containers/real-programs.long.test.ts': ['real programs run in the pods of an ordinary user'],
      'pods/pods.long.test.ts': ['pods of the containerd runtime'],
      'csi/csi.long.test.ts': ['the real kubelet makes the same calls'],
      'differential/histories/histories.long.test.ts': ['after random histories'],
      'e2e/machines/addresses.long.test.ts': [
        'it moves when they are killed',
        'it moves when only the control-plane is stopped',
        'it moves when only the agent is stopped',
        'a clean stop releases it',
        'a partition',
        'a store without a quorum',
        'a holder that leaves or loses power',
        'each move takes less than 15 s',
      ],
      'e2e/cell/cell.long.test.ts': [
        'any two members may die',
        'a restart keeps an edited quota, and creates a deleted class again',
      ],
      'e2e/compose/compose.long.test.ts': [
        'scaling, orphans, rebuilds, restarts and a rollback',
        'a restart by watch keeps what was synced',
        'run with large outputs, terminals, signals and ports',
        'cp, kill and a new image',
        'up says why it waits for a missing volume',
        'push and pull',
        'the example: nginx, Node, PostgreSQL, Redis and a migration',
        'a user without subordinate ids',
        'existing volumes and directories stay usable',
        'run, cp and an upgrade keep the files and their owners',
      ],
      'e2e/default-cluster.long.test.ts': [
        'the longest gap takes less than 1000 ms at the median',
        'the failover of kube-scheduler takes less than 7000 ms at the median',
        'the failover of kube-controller-manager takes less than 7000 ms at the median',
      ],
      'e2e/failover/fences.test.ts': ['without the compare in the transaction the same write would go through'],
      'e2e/lifecycle/daily-clusters.long.test.ts': [
        'of three nodes and members moves the pods of a stopped node, and shrinks',
      ],
      'e2e/lifecycle/dev-loop.long.test.ts': [
        "the folder, the add-ons and the registry's port are remembered",
        'Tilt deploys examples/tilt, and again after an edit',
      ],
      'e2e/lifecycle/graceful-stop.long.test.ts': ['a cluster of separate processes with the process runtime'],
      'e2e/lifecycle/killed-up.long.test.ts': ['pods that are to be kept run on, and the next `flotilla up` has them'],
      'e2e/lifecycle/local-upkeep.long.test.ts': ['works after the clock was set back to before its creation'],
      'e2e/lifecycle/oldest-node.test.ts': ['another Node leaves alone what this one kept of compiled code'],
      'e2e/lifecycle/second-day.long.test.ts': [
        'it stays up with a webhook that refuses every write',
        'a webhook that refuses Nodes costs no pod when the ranges move',
      ],
      'e2e/lifecycle/ssh-login.long.test.ts': [
        'the logout stops its pods gracefully',
        'it survives the logout after the printed command, and as a service a reboot too',
        "without the user's D-Bus it says what is missing, and whether logind kills it",
      ],
      'e2e/lifecycle/user-service.long.test.ts': ['its service follows a move and a migration, and is removed with it'],
      'e2e/machines/backups.long.test.ts': [
        'exactly one server takes the backup after the loss of the one that set it up',
      ],
      'e2e/machines/cluster.test.ts': [
        'a firewall before a kubelet is named by status, and by the API server',
        'join names the port that the pod network lacks',
        'every server reaches every machine',
        'a connection to the ingress controller survives a restart of the agent, and a killed controller comes back',
        'the ingress add-on is disabled and enabled on all machines',
        "a claim gets a directory on its pod's machine, which goes with the claim",
        'an image that a server has pulled with credentials is not shared',
        'an image outlives the server that loaded it',
        'with a dead server, only that one can be removed',
        'a server leaves, and the last one only by force',
      ],
      'e2e/failover/slow-set-up.long.test.ts': [
        'a server and a worker with 5 % of a core',
        'three servers with syncs of 500 ms',
        'up with 5 % of a core',
        'up with syncs of 500 ms',
      ],
      'e2e/machines/failover.long.test.ts': ['faults of machines', 'a Swarm of three machines'],
      'e2e/machines/firewalls.long.test.ts': [
        'join names the firewall that is in its way, and the commands that it prints help',
        'a server with firewalld and a worker with ufw, both enabled later',
      ],
      'e2e/machines/recovery.long.test.ts': ['day two, and disasters, on three servers and a worker'],
      'e2e/machines/set-up.long.test.ts': [
        'a join names the port that a firewall blocks',
        'servers whose addresses change come back, and a worker returns by join',
        'five servers are five voters, and tolerate the loss of two',
        'renews them after they have expired, and after the clock was set back',
        'a server on containerd joins and leaves, and takes over from a backup',
        'under systemd, init installs a unit whose restart restarts no pod, and leave removes it',
      ],
      'e2e/machines/shutdown.long.test.ts': [
        'does the same if Flotilla was stopped before the shutdown',
        'keeps loaded images under disk pressure',
        'a machine on containerd, without systemd',
      ],
      'e2e/machines/status.long.test.ts': ['status on sick machines'],
      'e2e/machines/unready-server.long.test.ts': [
        'a server that is not ready leaves the endpoints of default/kubernetes',
      ],
      'e2e/machines/volumes.long.test.ts': [
        'after the source loses power during a move, the database starts there again',
        'a move whose target loses power leaves the database where it was',
        'a moved volume survives a power loss, and an unreachable one is neither moved nor replaced',
      ],
      'e2e/monitoring/monitoring.test.ts': [
        'Prometheus scrapes and evaluates rules',
        'with cgroups, Prometheus also gets throttling and block I/O',
      ],
      'e2e/multicluster/deploying.test.ts': [
        'the templates of a namespace have a limit',
        'the next poll repairs a drift by itself',
      ],
      'e2e/multicluster/fleet.long.test.ts': [
        'logs, exec and port-forward reach laptop through a server without the tunnel, and show the override',
        'logs, exec and port-forward reach real through a server without the tunnel, and show the override',
        'the failover takes less than 30000 ms at the median',
        'the children move on from a server that loses power, and none is lost',
        'no child was tainted meanwhile',
      ],
      'e2e/multicluster/hostile.test.ts': ['hub and agent survive a restart'],
      'e2e/lifecycle/hostile-profile.long.test.ts': ["the laptop's tests pass under a hostile profile"],
      'e2e/lifecycle/hostile-shell.long.test.ts': [
        '`up` in the foreground waits for `down`, and two `destroy` take turns',
      ],
      'e2e/networking/machine-access.long.test.ts': ['the machine reaches the cluster of root'],
      'e2e/readme.long.test.ts': [
        '`make up` starts three nodes and a web server',
        'root follows the README on machines with systemd',
      ],
      'tutorials/tutorials.long.test.ts': [
        'an ordinary user follows the tutorial on the replicated core',
        'an ordinary user follows the laptop tutorial',
        'root follows the production tutorial on three machines',
      ],
      'e2e/sandbox-cluster.long.test.ts': [
        'three replicas listen on port 80: busybox, Python, and a server in Go',
        '`images.registries` names a mirror',
        'a pod that always pulls gets the pushed image',
        'buildah pulls and pushes as root',
        'the commands wait for their services',
        'a service outside of the stack shares its network, secret and config',
      ],
      'e2e/security/descriptors.test.ts': [
        'no config, sandbox runtime, as an ordinary user',
        'no config, process runtime, as root',
        'no config, process runtime, as an ordinary user',
        'single.yaml, sandbox runtime, as root',
        'single.yaml, sandbox runtime, as an ordinary user',
        'single.yaml, process runtime, as root',
        'local.yaml, sandbox runtime, as root',
        'local.yaml, process runtime, as root',
        'local.yaml, process runtime, as an ordinary user',
      ],
      'e2e/security/hostile-pods.long.test.ts': [
        'the default cluster of root, with cgroups > what a pod writes counts against ephemeral-storage, wherever it hides it',
        'the default cluster of root, with cgroups > a fork bomb ends at the limit, which is 4096 processes unless the node sets another',
        'the default cluster of root, with cgroups > a pod that kills every process that it can hits no other',
        'the default cluster of root, with cgroups > the init process of a shared PID namespace shows nothing of the node',
        'the default cluster of root, with cgroups > a container that starts in a shared PID namespace does not show the mounts of the node',
        'the default cluster of root, with cgroups > a subPath through a symlink does not tell whether a path exists on the machine',
        'the default cluster of root, with cgroups > a pod gets no keyring, kernel log, sysctl, mount or user namespace, with RuntimeDefault or without a profile',
        'the default cluster of root, with cgroups > a pod reaches no loopback port or abstract socket of the machine or another pod',
        "the default cluster of root, with cgroups > the image none, which shows the machine's programs, is refused",
        "the default cluster of root, with cgroups > Secret volumes lie in memory, and no record on disk holds a Secret's value",
        'a node on containerd',
      ],
      'e2e/workloads/dashboard.long.test.ts': [
        'the page fits a phone and a laptop',
        'add-ons bring their pages',
        'the list of each kind opens, and so does its first object',
        'a StatefulSet is restarted and rolled back',
        'a DaemonSet is restarted and rolled back',
        'it goes on after the API server was killed, and draws 1000 pods with few elements',
        'a member that does not answer is down',
      ],
      'embedding/ci-jobs.long.test.ts': ['the job for GitLab'],
      'embedding/every-node.long.test.ts': ['the older releases of Node'],
      'embedding/flotilla-brain.test.ts': [
        'the failover of testing.md works, and its process ends by itself',
        'its types are whole',
      ],
      'embedding/installed-package.test.ts': ['runs a pod on a system that looks like macOS'],
      'embedding/test-runners.test.ts': ['the example for Vitest'],
      'guests/arm64.long.test.ts': ['a guest with an arm64 kernel'],
      'guests/cgroup-v2.long.test.ts': ['pods in a guest with cgroup v2'],
      'guests/nfs.long.test.ts': ['NFS volumes in a guest'],
      'interop/helm.test.ts': ['a chart as `helm create` makes it is taken'],
      'interop/kubectl.long.test.ts': ['the releases of kubectl on this machine'],
      'upgrade/local-cluster.long.test.ts': [
        'a local cluster of the previous release is upgraded with its database',
        'a local cluster that keeps its pods is upgraded without a restart of any pod',
      ],
      'upgrade/machines.long.test.ts': [
        'three machines of the previous release are upgraded one at a time, under load',
      ],
      'swap/swap.long.test.ts': [
        'a ServiceCIDR is added, and the workload is removed',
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
        'leases-on-real',
        'leases-on-ours',
        'converted',
        'odd-objects',
        'device-plugins',
        'move-in',
        'move-out',
      ],
    },
  },
  // CI holds the same rules against three members, which have all that one has.
  {
    reason: fullSize,
    tests: {
      'conformance/etcd/auth.test.ts': ['Auth: one member'],
      'conformance/etcd/cluster.test.ts': ['Cluster: one member'],
      'conformance/etcd/election.test.ts': ['Election: one member'],
      'conformance/etcd/http/gateway.test.ts': ['Gateway: one member'],
      'conformance/etcd/http/metrics.test.ts': ['Metrics: one member', 'Metrics of feature gates: one member'],
      'conformance/etcd/http/paths.test.ts': ['Paths: one member'],
      'conformance/etcd/permissions.test.ts': ['Auth: one member'],
      'conformance/etcd/http/peer-metrics.test.ts': ['Metrics of peers: one member'],
      'conformance/etcd/http/web.test.ts': [
        'Websockets: one member',
        'Anybody may ask: one member',
        'Web pages: one member',
        'Offers of other protocols: one member',
        'Some may ask: one member',
      ],
      'conformance/etcd/kv/range.test.ts': ['Range: one member'],
      'conformance/etcd/kv/txn-rejections.test.ts': ['What Txn refuses: one member'],
      'conformance/etcd/kv/txn.test.ts': ['Txn: one member'],
      'conformance/etcd/kv/write.test.ts': ['Put, DeleteRange, Compact: one member'],
      'conformance/etcd/lease.test.ts': ['Lease: one member'],
      'conformance/etcd/limits.test.ts': ['Limits: one member'],
      'conformance/etcd/lock.test.ts': ['Lock: one member'],
      'conformance/etcd/maintenance.test.ts': ['Maintenance: one member'],
      'conformance/etcd/quota.test.ts': ['Quota: one member'],
      'conformance/etcd/tls.test.ts': ['TLS: one member', 'Certificates as users: one member'],
      'conformance/etcd/watch.test.ts': ['Watch: one member'],
      'interop/curl.test.ts': ['curl: one member'],
    },
  },
  // Building the Go programs takes some 20 minutes, and the Java client needs a JDK and Maven.
  {
    reason: 'needs a Go or Java build: make test-long',
    tests: {
      'conformance/h2spec.test.ts': ['our HTTP/2 server passes all of h2spec'],
      'kubernetes/custom-resources.test.ts': [
        'random definitions, objects, patches and applies are answered as the real API server answers them',
      ],
      'kubernetes/managed-fields.test.ts': [
        'configmaps have the same managers after the same writes',
        'services have the same managers after the same writes',
        'deployments have the same managers after the same writes',
        'pods have the same managers after the same writes',
      ],
      'kubernetes/protobuf.test.ts': ['protobuf, both ways'],
      'kubernetes/quantities.test.ts': [
        'a quantity has the same canonical text, or is refused with the same words',
        'two quantities have the same sum, difference and order',
      ],
      'kubernetes/strategic-merge-patch.test.ts': ['strategic merge patches do what they do in apimachinery'],
      'interop/aggregation.test.ts': ['an extension server of Kubernetes runs behind ours'],
      'interop/client-libraries.test.ts': [
        'java-fabric8',
        'controller-runtime',
        'an operator with a kind of its own, set up by envtest',
      ],
      'interop/envtest.test.ts': ['the suite of an operator'],
    },
  },
  // `test/guests/main.ts` runs these under Debian's kernel and systemd.
  {
    reason: 'the kernel does not track connections of SCTP',
    dependsOnMachine: true,
    tests: { 'components/dataplanes.test.ts': ['packets find the endpoint and the way back'] },
  },
  {
    reason: 'systemd is not running',
    dependsOnMachine: true,
    tests: {
      'containerd-runtime.long.test.ts': [
        'with the systemd cgroup driver a pod is a slice, whose limits outlast a reload',
      ],
    },
  },
  {
    reason: 'systemd is running',
    dependsOnMachine: true,
    tests: { 'containerd-runtime.long.test.ts': ['the systemd cgroup driver is refused without systemd'] },
  },
];

/** These files run a sample of a long list of similar cases (`sampledTests`). The seed chooses it, so the others have no fixed titles. */
export const sampledFiles: readonly string[] = [
  'limits/kind-growth.long.test.ts',
  'limits/request-growth.long.test.ts',
  'sandbox-images.long.test.ts',
  'force-new-cluster.long.test.ts',
  'build/buildah.long.test.ts',
  'components/controllers.test.ts',
  'pods/pods.long.test.ts',
  'corruption/corruption.long.test.ts',
  'embedding/installed-package.test.ts',
  'growth/apiserver/cpu-time.long.test.ts',
  'growth/consumers/generated.long.test.ts',
  'hostile/http2-floods.test.ts',
];
