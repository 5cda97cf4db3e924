/** Test cases for the fields of a pod's spec. Each checks a field's effect from inside the pod or with kubectl. */
import type { Rule } from './rule.ts';

/**
 * Returns the manifest of a pod named `target` that runs `command`. `spec` and `main` are extra fields for the pod spec
 * and its container, as single-line YAML.
 */
const pod = (spec: string, main = '', command = 'exec sleep 3600'): string => `
apiVersion: v1
kind: Pod
metadata: {name: target}
spec: {terminationGracePeriodSeconds: 0, ${spec ? `${spec}, ` : ''}containers: [{name: main, image: none, command: [sh, -c, '${command}']${main && `, ${main}`}}]}
`;

const ready = ['kubectl wait pod/target --for=condition=Ready --timeout=20s', /condition met/] as const;
const condition = (type: string): string => `.status.conditions[?(@.type=="${type}")]`;
const readiness = `kubectl get pod target -o jsonpath='{${condition('ContainersReady')}.status} {${condition('Ready')}.status} {${condition('Ready')}.reason}'`;
const setGate = (status: string) =>
  [
    `kubectl patch pod target --subresource=status -p '{"status":{"conditions":[{"type":"example.com/open","status":"${status}"}]}}'`,
    /patched/,
  ] as const;
const ended = '.status.containerStatuses[0].state.terminated';
const rights = "grep -E '^(CapBnd|NoNewPrivs|Uid)' /proc/self/status";
/** A Node.js script for a minimal `grpc.health.v1.Health` server, which answers every request with SERVING. */
const health =
  'require("http2").createServer().on("stream", (s) => { s.respond({":status": 200, "content-type": "application/grpc"}, {waitForTrailers: true}); ' +
  's.on("wantTrailers", () => s.sendTrailers({"grpc-status": "0"})); s.end(Buffer.from([0, 0, 0, 0, 2, 8, 1])) }).listen(18090, () => console.log("up"))';

export const wishRules: readonly Rule[] = [
  {
    name: 'a pod gets its hostname, subdomain and FQDN, and its hostAliases appear in /etc/hosts',
    on: ['sandbox', 'containerd'],
    manifest: pod(
      'hostname: shop, subdomain: fruit, setHostnameAsFQDN: true, hostAliases: [{ip: 10.1.2.3, hostnames: [db, db.example]}]',
    ),
    steps: [
      ready,
      ['kubectl exec target -- hostname', /^shop\.fruit\.rule-\d+\.svc\.cluster\.local\n$/],
      [
        'kubectl exec target -- cat /etc/hosts',
        /^10\.[\d.]+\tshop\.fruit\.\S+\tshop\n[^]*^10\.1\.2\.3\tdb\tdb\.example$/m,
      ],
    ],
  },
  {
    name: "a container's securityContext sets its user, drops capabilities, forbids privilege escalation and makes the root read-only",
    on: ['sandbox', 'containerd'],
    manifest: pod(
      '',
      'securityContext: {runAsUser: 1000, readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}',
    ),
    steps: [
      ready,
      [`kubectl exec target -- ${rights}`, /^Uid:\t1000\t[^]*CapBnd:\t0+\nNoNewPrivs:\t1\n$/],
      ['kubectl exec target -- touch /tmp/x 2>&1 || echo refused', /Read-only file system[^]*refused/],
    ],
  },
  {
    name: "with shareProcessNamespace, a pod's containers see each other's processes, and the pod can still be deleted",
    on: ['sandbox', 'containerd'],
    manifest: pod(
      'shareProcessNamespace: true, initContainers: [{name: side, image: none, restartPolicy: Always, command: [sleep, "4242"]}]',
    ),
    steps: [
      ready,
      ['kubectl exec target -c main -- sh -c "cat /proc/[0-9]*/cmdline | tr -d \'\\0\'"', /sleep4242/],
      ['kubectl delete pod target --timeout=20s', /deleted/],
    ],
  },
  {
    name: 'the containers of a pod share an IPC namespace and /dev/shm',
    on: ['sandbox', 'containerd'],
    manifest: pod(
      'initContainers: [{name: first, image: none, command: [sh, -c, "readlink /proc/self/ns/ipc > /dev/shm/first"]}]',
      '',
      'readlink /proc/self/ns/ipc; cat /dev/shm/first; exec sleep 3600',
    ),
    steps: [
      ['kubectl logs target -c main', /^(ipc:\[\d+\]\n)\1$/],
      ['kubectl delete pod target --timeout=20s', /deleted/],
    ],
  },
  {
    name: "a pod's hostPort is reachable at the node's address, and causes no FieldsIgnored Event",
    on: ['sandbox'],
    manifest: pod(
      '',
      'ports: [{containerPort: 80, hostPort: 81}]',
      'exec node -e "http.createServer((_, answer) => answer.end(os.hostname())).listen(80)"',
    ),
    steps: [
      ready,
      ['kubectl exec target -- curl -sm 3 "$(kubectl get pod target -o jsonpath={.status.hostIP}):81"', /^target$/],
      ['kubectl events --for pod/target', /^(?![^]*FieldsIgnored)[^]*Started/],
    ],
  },
  {
    name: 'a FieldsIgnored Event lists the pod fields that the process runtime does not support',
    on: ['process'],
    manifest: pod('hostAliases: [{ip: 10.1.2.3, hostnames: [db]}]', 'securityContext: {readOnlyRootFilesystem: true}'),
    steps: [
      [
        'kubectl events --for pod/target',
        /FieldsIgnored[^]*spec\.hostAliases, spec\.containers\[0\]\.securityContext\.readOnlyRootFilesystem/,
      ],
    ],
  },
  {
    name: "kubectl debug adds an ephemeral container that sees the target container's processes",
    manifest: pod('', '', 'exec sleep 4343'),
    steps: [
      ready,
      [
        'kubectl get pod target -o jsonpath="{.spec.ephemeralContainers[*].name}" | grep -q looker || ' +
          'kubectl debug target --image=$IMAGE --target=main -c looker -- sh -c \'cat /proc/[0-9]*/cmdline | tr -d "\\0"\' 2>&1; ' +
          'kubectl logs target -c looker',
        /sleep4343/,
      ],
      ['kubectl get pod target -o jsonpath="{.status.containerStatuses[0].restartCount}"', /^0$/],
    ],
  },
  {
    name: "a pod's memory limit can be resized in place without restarting its container",
    manifest: pod('', 'resources: {requests: {memory: 10Mi}, limits: {memory: 200Mi}}'),
    steps: [
      ready,
      [
        'kubectl patch pod target --subresource=resize -p \'{"spec":{"containers":[{"name":"main","resources":{"limits":{"memory":"300Mi"}}}]}}\'',
        /patched/,
      ],
      ['kubectl get pod target -o jsonpath="{.status.containerStatuses[0].resources.limits.memory}"', /^300Mi$/],
      ['kubectl get pod target -o jsonpath="{.status.containerStatuses[0].restartCount}"', /^0$/],
    ],
  },
  {
    name: "a container's restartPolicyRules restart it even if the pod's restartPolicy is Never",
    manifest: pod(
      'restartPolicy: Never',
      'restartPolicy: Never, restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [42]}}], volumeMounts: [{name: kept, mountPath: /kept}]',
      'cd "$CONTAINER_ROOT/kept"; test -e before && exit 3; touch before; exit 42',
    ).replace('containers:', 'volumes: [{name: kept, emptyDir: {}}], containers:'),
    steps: [
      [
        'kubectl get pod target -o jsonpath="{.status.phase} {.status.containerStatuses[0].restartCount} {.status.containerStatuses[0].state.terminated.exitCode}"',
        /^Failed 1 3$/,
      ],
    ],
  },
  {
    name: 'a pod that exceeds activeDeadlineSeconds fails with DeadlineExceeded',
    manifest: pod('activeDeadlineSeconds: 2'),
    steps: [['kubectl get pod target -o jsonpath="{.status.phase} {.status.reason}"', /^Failed DeadlineExceeded$/]],
  },
  {
    name: 'subPathExpr mounts a subdirectory of a volume that is named by environment variables',
    manifest: pod(
      'volumes: [{name: all, emptyDir: {}}]',
      'env: [{name: ME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}], volumeMounts: [{name: all, mountPath: /mine, subPathExpr: of-$(ME)}, {name: all, mountPath: /all}]',
    ),
    steps: [ready, ['kubectl exec target -- sh -c \'ls "$CONTAINER_ROOT/all"\'', /^of-target\n$/]],
  },
  {
    name: "a container has its pod's runAsGroup, fsGroup and supplementalGroups, and fsGroup owns new files in its volumes",
    on: ['sandbox', 'containerd'],
    manifest: pod(
      'securityContext: {runAsUser: 1000, runAsGroup: 1001, fsGroup: 2000, supplementalGroups: [3000]}, volumes: [{name: data, emptyDir: {}}]',
      'volumeMounts: [{name: data, mountPath: /data}]',
      'id -G > /data/groups; exec sleep 3600',
    ),
    steps: [
      ready,
      ['kubectl exec target -- cat /data/groups | xargs -n 1 | sort', /^1001\n2000\n3000\n$/],
      ['kubectl exec target -- id -G | xargs -n 1 | sort', /^1001\n2000\n3000\n$/],
      ['kubectl exec target -- stat -c %u:%g /data/groups', /^1000:2000\n$/],
    ],
  },
  {
    name: 'a pod is Ready only while the conditions of its readinessGates are True',
    manifest: pod('readinessGates: [{conditionType: example.com/open}]'),
    steps: [
      [readiness, /^True False ReadinessGatesNotReady$/],
      setGate('True'),
      [readiness, /^True True $/],
      setGate('False'),
      [readiness, /^True False ReadinessGatesNotReady$/],
    ],
  },
  {
    name: 'parts of /proc are masked or read-only, except in a privileged container',
    on: ['sandbox', 'containerd'],
    manifest: pod(
      'initContainers: [{name: masked, image: none, restartPolicy: Always, command: [sleep, "3600"]}]',
      'securityContext: {privileged: true}',
    ),
    steps: [
      ready,
      ['kubectl exec target -c masked -- cat /proc/mounts', /^\S+ \/proc\/sys \S+ ro\b/m],
      ['kubectl exec target -c main -- cat /proc/mounts', /^(?![^]* \/proc\/)[^]* \/proc /],
    ],
  },
  {
    name: "a pod's hostnameOverride takes precedence over its hostname field",
    manifest: pod('hostname: shop, hostnameOverride: till.example', '', 'echo $HOSTNAME; hostname; exec sleep 3600'),
    steps: [['kubectl logs target', /^till\.example\n/]],
  },
  {
    name: "a pod's hostnameOverride sets the kernel's hostname and the entry in /etc/hosts",
    on: ['sandbox', 'containerd'],
    manifest: pod('hostnameOverride: till.example', '', 'hostname; cat /etc/hosts; exec sleep 3600'),
    steps: [['kubectl logs target', /^till\.example\n[^]*^10\.[\d.]+\ttill\.example$/m]],
  },
  {
    name: 'a pod with hostPID sees the processes of its node',
    manifest: `${pod('', '', 'exec sleep 4444').replace('target', 'other')}---${pod('hostPID: true')}`,
    steps: [
      ready,
      ["kubectl exec target -- sh -c \"cat /proc/[0-9]*/cmdline | tr -d '\\0' | grep -o 'sleep444[4]'\"", /sleep4444/],
    ],
  },
  {
    name: "a pod with hostUsers: false gets its own user namespace or is rejected, and never runs with the node's users",
    manifest: pod('hostUsers: false', '', 'cat /proc/self/uid_map; exec sleep 3600'),
    // The pod may either get its own range of user ids or be rejected. The outcome depends on the runtime, its version
    // and the user who runs it.
    steps: [
      [
        'kubectl logs target; kubectl events --for pod/target',
        /^ *0 +[1-9]\d* +65536$|FieldsRefused[^]*spec\.hostUsers/m,
      ],
    ],
  },
  {
    name: "a container receives SIGTERM only after its preStop hook's sleep has finished",
    manifest: pod(
      '',
      'lifecycle: {preStop: {sleep: {seconds: 2}}}',
      'trap "exit 7" TERM; echo up; while :; do sleep 0.1; done',
    )
      .replace('{name: target}', '{name: target, finalizers: [example.com/kept]}')
      .replace('PeriodSeconds: 0', 'PeriodSeconds: 600'),
    steps: [
      ['kubectl logs target', /^up\n$/],
      ['date +%s > "$NS.asked"; kubectl delete pod target --wait=false', /deleted/],
      [`kubectl get pod target -o jsonpath={${ended}.exitCode}`, /^7$/],
      [
        `echo $(($(date +%s -d "$(kubectl get pod target -o jsonpath={${ended}.finishedAt})") - $(cat "$NS.asked") >= 2))`,
        /^1\n$/,
      ],
    ],
  },
  {
    name: 'a CPU limit is enforced by a cgroup, or a CPULimitNotEnforced Event reports that it is not',
    on: ['process', 'sandbox'],
    manifest: pod('', 'resources: {limits: {cpu: 200m}}', 'exec sleep 4545'),
    steps: [
      ready,
      [
        // Of all pods with a CPU limit that run at the same time, only the first one gets the CPULimitNotEnforced
        // Event.
        'kubectl events --for pod/target | grep -o "CPULimitNotEnforced.*flotilla doctor" || ' +
          'sed -nE "s,^0::(.*),\\1/cpu.max,p; s,.*[:]cpu(.cpuacct)?:(.*),/cpu\\2/cpu.cfs_quota_us,p" /proc/$(pgrep -f "^sleep 4545")/cgroup | ' +
          'while read -r file; do grep -s . "/sys/fs/cgroup$file" || :; done',
        /^CPULimitNotEnforced|^20000( 100000)?$/m,
      ],
    ],
  },
  {
    name: "a gRPC readiness probe calls the container's standard gRPC health service",
    on: ['process', 'sandbox'],
    manifest: `
apiVersion: v1
kind: Pod
metadata: {name: target}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: none
    command: [node, -e, '${health}']
    readinessProbe: {grpc: {port: 18090}}
`,
    steps: [ready],
  },
];
