/**
 * Defines the kubelet's command-line flags. They have the same names as in Kubernetes' kubelet wherever it has an
 * equivalent flag.
 */
import { durationProblem, type OptionTable } from '@flotilla/base';

const authorizationModes = ['Webhook', 'AlwaysAllow'];
const routeModes = ['auto', 'direct', 'vxlan', 'none'];
const runtimeNames = ['process', 'sandbox', 'containerd'];

export const kubeletOptions = {
  config: {
    kind: 'string',
    placeholder: 'FILE',
    help: "KubeletConfiguration file; flags override it. With this flag, Kubernetes' defaults apply: --address 0.0.0.0, --healthz-port 10248, --runtime containerd, the default route's address as --node-ip, and a self-signed certificate",
  },
  'healthz-port': {
    kind: 'integer',
    default: 0,
    min: 0,
    max: 65_535,
    help: 'Port of /healthz over HTTP; 0 disables it',
  },
  'healthz-bind-address': {
    kind: 'string',
    default: '127.0.0.1',
    placeholder: 'IP',
    help: 'Address of --healthz-port',
  },
  'pod-infra-container-image': {
    kind: 'string',
    placeholder: 'IMAGE',
    help: 'Has no effect: the runtime chooses the sandbox image. kubeadm passes it',
  },
  'hostname-override': { kind: 'string', help: 'Name of the node. Default: the hostname', placeholder: 'NAME' },
  kubeconfig: {
    kind: 'string',
    help: "Kubeconfig with the API server's address and the kubelet's credentials",
    placeholder: 'FILE',
  },
  'bootstrap-kubeconfig': {
    kind: 'string',
    help:
      'Kubeconfig for TLS bootstrapping, e.g. with a bootstrap token. A new node uses it to request a client ' +
      'certificate, writes --kubeconfig, and rotates the certificate from then on',
    placeholder: 'FILE',
  },
  'rotate-certificates': {
    kind: 'boolean',
    default: false,
    help: 'Request a client certificate from the API server, and rotate it before it expires',
  },
  'rotate-server-certificates': {
    kind: 'boolean',
    default: false,
    help: 'Request and rotate the serving certificate; its CertificateSigningRequests need approval',
  },
  'cert-dir': {
    kind: 'string',
    help: 'Directory of the requested certificates. Default: pki in --root-dir',
    placeholder: 'DIRECTORY',
  },
  'root-dir': {
    kind: 'string',
    default: '/var/lib/flotilla/kubelet',
    help: "Directory of the kubelet's state: volumes and runtime files",
  },
  'node-log-dir': {
    kind: 'string',
    placeholder: 'DIRECTORY',
    help: "Directory that acts as the node's /var/log: it has the container logs in pods/ and containers/, and a hostPath volume of /var/log mounts it. Default: var-log in --root-dir; with --config, /var/log",
  },
  address: { kind: 'string', default: '127.0.0.1', help: 'Address the HTTPS server listens on' },
  port: { kind: 'integer', default: 10250, min: 0, max: 65_535, help: 'Port of the HTTPS server; 0 picks a free port' },
  'node-ip': {
    kind: 'string',
    default: '127.0.0.1',
    help: 'IP address of the node; for dual-stack, one of each family, separated by a comma',
  },
  'pod-cidr': {
    kind: 'string',
    help:
      'CIDR of pod IPs, such as 127.20.1.0/24; the sandbox runtime also takes one of each IP family. ' +
      'auto uses the CIDR that the controller manager allocates to the Node; without CNI plugins the kubelet then sets up VXLAN, for containerd too',
    placeholder: 'CIDR',
  },
  'pod-routes': {
    kind: 'string',
    default: 'auto',
    placeholder: 'MODE',
    help:
      'How to route to the pods of other machines: direct (routes within the subnet, VXLAN beyond), vxlan ' +
      '(always), none, or auto (direct for the sandbox runtime as root without CNI plugins, otherwise none)',
    check: (value: string) =>
      routeModes.includes(value) ? undefined : `"${value}" is not one of ${routeModes.join(', ')}`,
  },
  'cluster-cidr': {
    kind: 'list',
    default: ['10.244.0.0/16', 'fd00:10:244::/56'],
    help: 'CIDRs of all pods in the cluster, for --pod-routes',
  },
  wireguard: {
    kind: 'boolean',
    default: false,
    help: 'With --pod-cidr auto, connect the machines by WireGuard instead of VXLAN, once all nodes can',
  },
  'service-cidr': { kind: 'string', placeholder: 'CIDR', help: 'CIDR of the cluster IPs, for --wireguard' },
  'behind-nat': {
    kind: 'boolean',
    default: false,
    help: "With --wireguard, only dial out, and report the node's address in the tunnel instead of --node-ip",
  },
  'external-addresses': {
    kind: 'list',
    default: [],
    placeholder: 'IP,…',
    help: 'With --wireguard, further addresses at which nodes behind NAT may dial this server',
  },
  'private-ports': {
    kind: 'list',
    default: [],
    placeholder: 'PORT,…',
    help: 'Ports of this machine that only nodes and pods may use, with --pod-routes',
  },
  'policies-loaded-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Start pods with their own network only once the proxy has created this file; if empty, do not wait (default: /run/flotilla-policies/NODE if the sandbox routes pods without CNI plugins, otherwise empty)',
  },
  'volume-directory': {
    kind: 'string',
    placeholder: 'DIRECTORY',
    help: 'Directory in which this node stores PersistentVolumes of the built-in provisioner; needs root, and --node-volumes on the controller manager',
  },
  'local-volume-directory': {
    kind: 'string',
    placeholder: 'DIRECTORY',
    help: "Directory with the built-in provisioner's volumes, even those created at another path; matches the controller manager's flag",
  },
  'project-paths-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'JSON list of the directories that a project has had; no hostPath is created in one that is gone',
  },
  'volume-trash-seconds': {
    kind: 'integer',
    default: 259_200,
    min: 0,
    help: 'How long the files of a deleted or replaced volume stay in the trash',
  },
  'csi-dir': {
    kind: 'string',
    placeholder: 'DIRECTORY',
    help: 'Directory of the sockets and mounts of CSI and DRA drivers, which their manifests call the kubelet directory. Default: --root-dir',
  },
  'device-plugin-dir': {
    kind: 'string',
    placeholder: 'DIRECTORY',
    help: "Directory of kubelet.sock and the device plugins' sockets; a hostPath volume of /var/lib/kubelet/device-plugins mounts it. Default: device-plugins in --root-dir; with --config, /var/lib/kubelet/device-plugins",
  },
  'cni-conf-dir': {
    kind: 'string',
    default: '/etc/cni/net.d',
    placeholder: 'DIRECTORY',
    help: 'Directory of the CNI configuration, read at startup (sandbox runtime on its own machine); empty disables CNI',
  },
  'own-pod-network': {
    kind: 'boolean',
    default: false,
    help: "Use no other program's CNI configuration; with containerd, start no pod that would get its network from one",
  },
  'cni-bin-dir': { kind: 'list', default: ['/opt/cni/bin', '/usr/lib/cni'], help: 'Directories of the CNI plugins' },
  'tls-cert-file': { kind: 'string', help: 'Serving certificate', placeholder: 'FILE' },
  'tls-private-key-file': { kind: 'string', help: 'Private key for --tls-cert-file', placeholder: 'FILE' },
  'client-ca-file': { kind: 'string', help: 'CA bundle that verifies client certificates', placeholder: 'FILE' },
  'authorization-mode': {
    kind: 'string',
    default: 'Webhook',
    placeholder: 'MODE',
    help: 'How to authorize requests: Webhook (delegate to the API server) or AlwaysAllow',
    check: (value: string) =>
      authorizationModes.includes(value) ? undefined : `"${value}" is not one of ${authorizationModes.join(', ')}`,
  },
  'enable-system-log-handler': {
    kind: 'boolean',
    default: true,
    help: "Serve the files of the node's /var/log at /logs/",
  },
  'anonymous-auth': {
    kind: 'boolean',
    default: false,
    help: 'Treat requests without credentials as system:anonymous instead of rejecting them',
  },
  runtime: {
    kind: 'string',
    default: 'process',
    placeholder: 'NAME',
    help:
      'Container runtime: process (plain processes), sandbox (Linux: network, mount and PID namespaces for each ' +
      "pod), or containerd (Linux, root: the host's containerd, with its CNI configuration)",
    check: (value: string) =>
      runtimeNames.includes(value) ? undefined : `"${value}" is not one of ${runtimeNames.join(', ')}`,
  },
  'runtime-advice': {
    kind: 'string',
    help: 'Hint on how to get a better runtime; `kubectl get nodes -o wide` shows it next to the runtime',
    placeholder: 'TEXT',
  },
  'container-runtime-endpoint': {
    kind: 'string',
    default: 'unix:///run/containerd/containerd.sock',
    help: 'Endpoint of containerd (containerd runtime)',
    placeholder: 'ENDPOINT',
  },
  'cluster-state-dir': {
    kind: 'string',
    placeholder: 'DIRECTORY',
    help:
      'State directory of the cluster that `flotilla up` runs. The sandbox hides it and its siblings from ' +
      'containers',
  },
  'sandbox-namespaces': {
    kind: 'integer',
    min: 1,
    placeholder: 'PID',
    help:
      'PID 1 of the cluster namespaces in which `flotilla up` runs this kubelet. Without it the kubelet creates ' +
      'its own namespaces',
  },
  'cluster-dns': {
    kind: 'list',
    default: [],
    help: "IP addresses of the cluster DNS; if empty, pods use the node's resolver",
  },
  'cluster-domain': { kind: 'string', default: 'cluster.local', help: 'DNS domain of the cluster' },
  'resolv-conf': {
    kind: 'string',
    default: '/etc/resolv.conf',
    placeholder: 'FILE',
    help: 'Resolver configuration that pods inherit from the node; empty for none',
  },
  'image-dir': {
    kind: 'string',
    help:
      'Image store, shared by the nodes of a machine (sandbox runtime). Default: /var/lib/flotilla/images for ' +
      'root, otherwise ~/.local/share/flotilla/images',
    placeholder: 'DIRECTORY',
  },
  'seccomp-default': {
    kind: 'boolean',
    default: true,
    help: 'Use the seccomp profile RuntimeDefault for containers that name none',
  },
  'allowed-unsafe-sysctls': {
    kind: 'list',
    default: [],
    placeholder: 'NAME,…',
    help: 'Sysctls that pods may set besides the safe ones, such as net.core.somaxconn or kernel.msg*',
  },
  'image-fallback': {
    kind: 'boolean',
    default: false,
    help:
      "If a container's image is unavailable, run the host program that its command names, as for the image " +
      '"none" (process and sandbox runtimes)',
  },
  registries: {
    kind: 'string',
    help: "Mirrors, certificates and credentials of registries, as in k3s's registries.yaml (sandbox runtime)",
    placeholder: 'FILE',
  },
  'allow-localhost-registries': {
    kind: 'boolean',
    default: false,
    help: 'Let pods pull from any port of localhost. Otherwise --registries must name a registry on this machine',
  },
  'image-servers': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'JSON list of the API servers (host:port) that serve shared images, which `flotilla init` and `join` maintain',
  },
  'registry-proxy': {
    kind: 'string',
    help: 'Unix socket of an HTTP CONNECT proxy to registries, which `flotilla up` provides inside the cluster namespaces',
    placeholder: 'SOCKET',
  },
  'image-gc-high-threshold': {
    kind: 'integer',
    default: 85,
    min: 0,
    max: 100,
    help: 'Disk usage in percent at which image garbage collection starts; 100 disables it',
  },
  'image-gc-low-threshold': {
    kind: 'integer',
    default: 80,
    min: 0,
    max: 100,
    help: 'Disk usage in percent that image garbage collection tries to reach',
  },
  'minimum-image-ttl-duration': {
    kind: 'string',
    default: '2m0s',
    check: durationProblem,
    help: 'Minimum age of an unused image before it is garbage collected',
  },
  'maximum-image-ttl-duration': {
    kind: 'string',
    default: '0s',
    check: durationProblem,
    help: 'Maximum time that an image may stay unused before it is garbage collected; 0s for no limit',
  },
  'eviction-hard': {
    kind: 'list',
    default: [
      'memory.available<100Mi',
      'nodefs.available<10%',
      'nodefs.inodesFree<5%',
      'imagefs.available<15%',
      'imagefs.inodesFree<5%',
    ],
    help:
      'Thresholds that trigger an immediate eviction; pid.available is also a signal. An omitted signal, or 0, ' +
      'never triggers',
  },
  'eviction-soft': { kind: 'list', default: [], help: 'Thresholds that trigger an eviction after a grace period' },
  'eviction-soft-grace-period': {
    kind: 'list',
    default: [],
    help: 'Grace period for each signal of --eviction-soft, such as memory.available=1m30s',
  },
  'eviction-max-pod-grace-period': {
    kind: 'integer',
    default: 0,
    min: 0,
    help: 'Maximum termination grace period in seconds for soft evictions',
  },
  'eviction-minimum-reclaim': {
    kind: 'list',
    default: [],
    help: 'Amounts that evictions reclaim beyond the threshold, such as nodefs.available=500Mi',
  },
  'eviction-pressure-transition-period': {
    kind: 'string',
    default: '5m0s',
    check: durationProblem,
    help: 'How long to wait before clearing a pressure condition',
  },
  'kube-reserved': {
    kind: 'list',
    default: [],
    help: 'Resources reserved for the kubelet and the runtime, such as cpu=100m,memory=256Mi',
  },
  'system-reserved': {
    kind: 'list',
    default: [],
    help: 'Resources reserved for the rest of the system, in the same form',
  },
  'oom-score-adj': {
    kind: 'integer',
    min: -1000,
    max: 1000,
    help: 'oom_score_adj of the kubelet. Default: -999 with --config, otherwise that of its parent',
  },
  'node-labels': { kind: 'list', default: [], help: 'Labels of the node, key=value' },
  'pod-manifest-path': {
    kind: 'string',
    placeholder: 'DIRECTORY',
    help: 'Directory of static pod manifests. Default: no static pods',
  },
  'max-pods': { kind: 'integer', default: 110, min: 1, help: 'Maximum number of pods on the node' },
  'pod-max-pids': {
    kind: 'integer',
    default: 4096,
    min: -1,
    max: 4_194_304,
    help: 'Maximum number of processes and threads of a pod; -1 for no limit',
  },
  'node-lease-duration-seconds': { kind: 'integer', default: 40, min: 1, help: 'Duration of the node Lease' },
  'restart-lease-duration-seconds': {
    kind: 'integer',
    default: 0,
    min: 0,
    help: 'Duration to which an exiting kubelet extends the node Lease if its pods keep running, so that they are not evicted during a restart',
  },
  'node-lease-thread': {
    kind: 'boolean',
    default: true,
    help: 'Renew the node Lease from a thread while the kubelet is busy, unless the kubelet has hung for 60 s',
  },
  'stop-pods-on-exit': {
    kind: 'boolean',
    default: false,
    help: 'Stop all pods when the kubelet exits; otherwise the next kubelet adopts them',
  },
  'end-pods-when-killed': {
    kind: 'boolean',
    default: false,
    help: 'Stop all pods when the kubelet is killed (not on containerd); otherwise the next kubelet adopts them',
  },
  'shutdown-grace-period': {
    kind: 'string',
    default: '0s',
    check: durationProblem,
    help: 'Total time for pods to terminate with --stop-pods-on-exit, after which they are Failed; with 0s each pod gets its own grace period, and the next kubelet starts it again',
  },
  'shutdown-grace-period-critical-pods': {
    kind: 'string',
    default: '0s',
    check: durationProblem,
    help: 'Part of --shutdown-grace-period reserved for critical pods, which terminate last',
  },
  'shutdown-grace-period-by-pod-priority': {
    kind: 'list',
    default: [],
    help: 'Shutdown grace period in seconds by pod priority, such as 0=20,1000=30; replaces the other two flags',
  },
  'cluster-id': {
    kind: 'string',
    help: 'ID of the cluster; a root directory that belongs to another cluster is rejected',
    placeholder: 'ID',
  },
} as const satisfies OptionTable;
