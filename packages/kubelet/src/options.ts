/** The kubelet's options as flags, with Kubernetes' own names where it has them. */
import { durationProblem, type OptionTable } from '@flotilla/base';

const authorizationModes = ['Webhook', 'AlwaysAllow'];
const routeModes = ['auto', 'direct', 'vxlan', 'none'];
const runtimeNames = ['process', 'sandbox', 'containerd'];

export const kubeletOptions = {
  'hostname-override': { kind: 'string', help: 'Name of the node; the host name unless given', placeholder: 'NAME' },
  kubeconfig: { kind: 'string', help: 'File with the API server and the credential', placeholder: 'FILE' },
  'bootstrap-kubeconfig': {
    kind: 'string',
    help:
      'File with the API server and a credential for the first step, such as a bootstrap token: with it a new node asks for a certificate ' +
      'and writes --kubeconfig. It renews that certificate then',
    placeholder: 'FILE',
  },
  'rotate-certificates': {
    kind: 'boolean',
    default: false,
    help: 'Ask the API server for a client certificate of its own, and for the next before it ends',
  },
  'rotate-server-certificates': {
    kind: 'boolean',
    default: false,
    help: 'Ask the API server for the certificate of the HTTPS server; somebody must approve these requests',
  },
  'cert-dir': {
    kind: 'string',
    help: 'Directory of the certificates that the kubelet asked for; pki in --root-dir unless given',
    placeholder: 'DIRECTORY',
  },
  'root-dir': {
    kind: 'string',
    default: '/var/lib/flotilla/kubelet',
    help: 'Directory of everything the kubelet keeps',
  },
  address: { kind: 'string', default: '127.0.0.1', help: 'Address the HTTPS server listens on' },
  port: { kind: 'integer', default: 10250, min: 0, max: 65_535, help: 'Port of the HTTPS server; 0 for any' },
  'node-ip': {
    kind: 'string',
    default: '127.0.0.1',
    help: 'Address of the node, and of pods in its network; one of each IP family with a comma between them',
  },
  'pod-cidr': {
    kind: 'string',
    help: 'Range of the addresses of pods, such as 127.20.1.0/24; in the sandbox runtime also one of each IP family',
    placeholder: 'CIDR',
  },
  'pod-routes': {
    kind: 'string',
    default: 'auto',
    placeholder: 'MODE',
    help:
      'How a machine of its own reaches the pods of others: direct (routes within its subnet, VXLAN beyond), vxlan (always), none, or ' +
      'auto (direct for the sandbox runtime as root without CNI plugins, else none)',
    check: (value: string) =>
      routeModes.includes(value) ? undefined : `"${value}" is none of ${routeModes.join(', ')}`,
  },
  'cluster-cidr': {
    kind: 'list',
    default: ['10.244.0.0/16', 'fd00:10:244::/56'],
    help: 'Ranges of the pods of all nodes, for --pod-routes',
  },
  'cni-conf-dir': {
    kind: 'string',
    default: '/etc/cni/net.d',
    placeholder: 'DIRECTORY',
    help: 'A CNI configuration that is here at the start connects the pods (sandbox runtime on a machine of its own); empty for none',
  },
  'cni-bin-dir': { kind: 'list', default: ['/opt/cni/bin', '/usr/lib/cni'], help: 'Directories of the CNI plugins' },
  'tls-cert-file': { kind: 'string', help: 'Certificate of the HTTPS server', placeholder: 'FILE' },
  'tls-private-key-file': { kind: 'string', help: 'Key of the HTTPS server', placeholder: 'FILE' },
  'client-ca-file': { kind: 'string', help: 'CA of the certificates that clients must have', placeholder: 'FILE' },
  'authorization-mode': {
    kind: 'string',
    default: 'Webhook',
    placeholder: 'MODE',
    help: 'The way in which known clients are authorised: Webhook (the API server decides) or AlwaysAllow (all of them)',
    check: (value: string) =>
      authorizationModes.includes(value) ? undefined : `"${value}" is none of ${authorizationModes.join(', ')}`,
  },
  'anonymous-auth': {
    kind: 'boolean',
    default: false,
    help: 'Clients without a credential are system:anonymous; else they are refused',
  },
  runtime: {
    kind: 'string',
    default: 'process',
    placeholder: 'NAME',
    help:
      'What runs containers: process (plain processes), sandbox (Linux: pods have a network, files and processes of their own), or containerd ' +
      '(Linux, root: the one that runs on this machine, with its CNI configuration)',
    check: (value: string) =>
      runtimeNames.includes(value) ? undefined : `"${value}" is none of ${runtimeNames.join(', ')}`,
  },
  'runtime-advice': {
    kind: 'string',
    help: 'The remedy that would give the node a better runtime; `kubectl get nodes -o wide` shows it beside the name of the runtime',
    placeholder: 'TEXT',
  },
  'container-runtime-endpoint': {
    kind: 'string',
    default: 'unix:///run/containerd/containerd.sock',
    help: 'Where containerd listens (containerd runtime)',
    placeholder: 'ENDPOINT',
  },
  'cluster-state-dir': {
    kind: 'string',
    placeholder: 'DIRECTORY',
    help: 'State of the cluster that `flotilla up` runs. The sandbox hides it, and the states beside it, from containers',
  },
  'sandbox-world': {
    kind: 'integer',
    min: 1,
    placeholder: 'PID',
    help:
      'First process of the world in whose network for this node the kubelet runs, as `flotilla up` starts it. Without one the kubelet makes ' +
      'a world, and its pods end with it',
  },
  'cluster-dns': {
    kind: 'list',
    default: [],
    help: "Addresses of the cluster's DNS; without one pods ask what the node asks",
  },
  'cluster-domain': { kind: 'string', default: 'cluster.local', help: "Domain of the cluster's names" },
  'resolv-conf': {
    kind: 'string',
    default: '/etc/resolv.conf',
    placeholder: 'FILE',
    help: 'The resolver file of the node, for pods that ask the same DNS servers; empty for none',
  },
  'image-dir': {
    kind: 'string',
    help:
      'Directory of images, which nodes of a machine share (sandbox runtime); /var/lib/flotilla/images for root, ' +
      '~/.local/share/flotilla/images for others unless given',
    placeholder: 'DIRECTORY',
  },
  registries: {
    kind: 'string',
    help: "Mirrors, certificates and credentials of registries, as in k3s's registries.yaml (sandbox runtime)",
    placeholder: 'FILE',
  },
  'registry-proxy': {
    kind: 'string',
    help: 'Socket in the file system of a proxy (CONNECT) that leads to registries, as `flotilla up` gives it to kubelets in a world',
    placeholder: 'SOCKET',
  },
  'image-gc-high-threshold': {
    kind: 'integer',
    default: 85,
    min: 0,
    max: 100,
    help: 'Percent of the disk in use at which unused images are removed; 100 for never',
  },
  'image-gc-low-threshold': {
    kind: 'integer',
    default: 80,
    min: 0,
    max: 100,
    help: 'Percent of the disk in use down to which unused images are removed',
  },
  'minimum-image-ttl-duration': {
    kind: 'string',
    default: '2m0s',
    check: durationProblem,
    help: 'How long an image stays at least, used or not',
  },
  'maximum-image-ttl-duration': {
    kind: 'string',
    default: '0s',
    check: durationProblem,
    help: 'How long an unused image stays at most; 0s for as long as there is room',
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
    help: 'Below what the node ends pods at once; pid.available is another signal. Not listed, or 0: never',
  },
  'eviction-soft': { kind: 'list', default: [], help: 'Below what the node ends pods after a while' },
  'eviction-soft-grace-period': {
    kind: 'list',
    default: [],
    help: 'After what time, for each signal of --eviction-soft, such as memory.available=1m30s',
  },
  'eviction-max-pod-grace-period': {
    kind: 'integer',
    default: 0,
    min: 0,
    help: 'Seconds that a pod gets at most to end because of --eviction-soft',
  },
  'eviction-minimum-reclaim': {
    kind: 'list',
    default: [],
    help: 'The amounts that evictions free beyond the threshold, such as nodefs.available=500Mi',
  },
  'eviction-pressure-transition-period': {
    kind: 'string',
    default: '5m0s',
    check: durationProblem,
    help: 'How long the node says that it is under pressure after it was',
  },
  'kube-reserved': {
    kind: 'list',
    default: [],
    help: 'The resources that the kubelet and the runtime need themselves, such as cpu=100m,memory=256Mi',
  },
  'system-reserved': {
    kind: 'list',
    default: [],
    help: 'The resources that the rest of the machine needs, in the same form',
  },
  'node-labels': { kind: 'list', default: [], help: 'Labels of the node, key=value' },
  'pod-manifest-path': {
    kind: 'string',
    placeholder: 'DIRECTORY',
    help: 'Files of pods that run on this node whatever the API server says; none unless given',
  },
  'max-pods': { kind: 'integer', default: 110, min: 1, help: 'Most pods that the node takes' },
  'node-lease-duration-seconds': { kind: 'integer', default: 40, min: 1, help: 'Validity of the heartbeat' },
  'stop-pods-on-exit': {
    kind: 'boolean',
    default: false,
    help: 'End all pods when the kubelet ends; else the next kubelet adopts them',
  },
  'end-pods-when-killed': {
    kind: 'boolean',
    default: false,
    help: 'End all pods when the kubelet is killed (process runtime); else the next kubelet adopts them',
  },
  'shutdown-grace-period': {
    kind: 'string',
    default: '0s',
    check: durationProblem,
    help: 'The time that pods get in all to end with the kubelet, with --stop-pods-on-exit; 0s for 1.5 s at once',
  },
  'shutdown-grace-period-critical-pods': {
    kind: 'string',
    default: '0s',
    check: durationProblem,
    help: "The part of it for the system's own pods, which end last",
  },
  'shutdown-grace-period-by-pod-priority': {
    kind: 'list',
    default: [],
    help: 'In place of both: seconds for the pods from each priority on, such as 0=20,1000=30',
  },
  'cluster-id': { kind: 'string', help: 'Refuses a root directory that belongs to another cluster', placeholder: 'ID' },
} as const satisfies OptionTable;
