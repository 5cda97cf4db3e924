/**
 * Test cases for streaming connections into pods (exec, attach, cp, port-forward and logs) with an unmodified kubectl.
 * They use WebSockets, and also SPDY, as older kubectl versions do.
 */
import type { Rule } from './rule.ts';

/** Returns the manifest of a pod that serves HTTP on `port`, and responds with `hello` and the request's path. */
const target = (port: number): string => `
apiVersion: v1
kind: Pod
metadata: {name: target, labels: {app: target}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: none
    command: [node, -e, 'require("http").createServer((q, r) => r.end("hello " + q.url + "\\n")).listen(${port}, () => console.log("up"))']
    ports: [{containerPort: ${port}}]
    readinessProbe: {tcpSocket: {port: ${port}}}
`;

/** Returns the manifest of a pod that runs a shell script. */
const scripted = (script: string, { spec = '', main = '' } = {}): string => `
apiVersion: v1
kind: Pod
metadata: {name: target}
spec:
  terminationGracePeriodSeconds: 0
  ${spec}
  containers:
  - {name: main, image: none, command: [sh, -c, '${script}'], ${main}}
`;
const sleeper = scripted('exec sleep 3600');

const overSpdy = 'KUBECTL_REMOTE_COMMAND_WEBSOCKETS=false';

const ready = ['kubectl wait pod/target --for=condition=Ready --timeout=20s', /condition met/] as const;

/**
 * Wraps a command so that it runs on a pseudo-terminal, with `typed` as keyboard input. The input stays open
 * afterwards, as on a real terminal.
 */
const onTerminal = (line: string, typed = ''): string =>
  `export SHELL=/bin/bash; rm -f "$NS.keys"; mkfifo "$NS.keys"; exec 3<>"$NS.keys"; printf '${typed}' >&3; ` +
  `script -qefc '${line}' /dev/null <&3`;
const untilResized = 'until stty size | grep -q 31.97; do sleep 0.1; done';

/**
 * Wraps a kubectl command so that it runs on a terminal, which is resized once the program in the pod has seen the
 * initial size.
 */
const resized = (kubectl: string): string =>
  `rm -f "$NS.screen"; ${onTerminal(
    `stty rows 31 cols 97; (until grep -qs first $NS.screen; do sleep 0.1; done; stty -F /dev/tty rows 42 cols 120) & ${kubectl}`,
  )} | tee "$NS.screen"`;
const followsSize = `${untilResized}; echo first; until stty size | grep -q 42.120; do sleep 0.1; done; echo second`;

const commands = (spdy: string): readonly (readonly [string, RegExp])[] => [
  [
    `${spdy} kubectl exec target -- sh -c 'echo out; echo err >&2; exit 3' 2>&1 || test $? = 3`,
    /out[^]*err|err[^]*out/,
  ],
  [`echo through | ${spdy} kubectl exec -i target -- cat`, /^through\n$/],
  [`${spdy} kubectl exec target -- true && echo yes`, /^yes\n$/],
  [
    `head -c 3000000 /dev/urandom > "$NS.in"; ${spdy} kubectl cp "$NS.in" target:copied && ` +
      `${spdy} kubectl cp target:copied "$NS.out" && cmp "$NS.in" "$NS.out" && echo same`,
    /same/,
  ],
];

const forwarded = (spdy: string): string =>
  `(export ${spdy || 'A=b'}; exec "$KUBECTL" -n "$NS" port-forward pod/target :$PORT > "$NS.port") & pid=$!; ` +
  `until port=$(sed -n 's/.*127.0.0.1:\\([0-9]*\\) .*/\\1/p' "$NS.port") && [ -n "$port" ]; do sleep 0.1; done; ` +
  'for i in 1 2 3; do curl -s "http://127.0.0.1:$port/$i"; done; kill $pid';

export const streamRules: readonly Rule[] = [
  {
    name: 'kubectl exec and cp carry stdin, stdout, stderr and the exit code, over WebSockets and over SPDY',
    manifest: sleeper,
    steps: [ready, ...commands(''), ...commands(overSpdy)],
  },
  {
    name: "kubectl exec -it gives the command the terminal's size, and updates it after a resize",
    manifest: sleeper,
    steps: [
      ready,
      ...['', overSpdy].map(
        (spdy) =>
          [
            resized(`${spdy} kubectl exec -it target -- sh -c "tty; ${followsSize}"`),
            /\/dev\/pts\/\d+[^]*first[^]*second/,
          ] as const,
      ),
    ],
  },
  {
    name: 'a 50 MB file is copied into a pod and back intact with kubectl cp',
    on: ['process', 'sandbox'],
    manifest: sleeper,
    lineSeconds: 600,
    steps: [
      ready,
      ['head -c 50000000 /dev/urandom > "$NS.in"; kubectl cp "$NS.in" target:copied && echo in', /^in\n$/],
      ['kubectl cp target:copied "$NS.out" && cmp "$NS.in" "$NS.out" && echo same; rm "$NS.out"', /same/],
    ],
  },
  {
    name: "kubectl port-forward reaches a pod's port, and the API server proxies to pods, Services and nodes",
    on: ['process', 'sandbox'],
    manifest: target(18_082),
    steps: [
      ready,
      [`PORT=18082; ${forwarded('')}`, /^hello \/1\nhello \/2\nhello \/3\n$/],
      [`PORT=18082; ${forwarded('KUBECTL_PORT_FORWARD_WEBSOCKETS=false')}`, /^hello \/1\nhello \/2\nhello \/3\n$/],
      ['kubectl get --raw "/api/v1/namespaces/$NS/pods/target/proxy/a/b?c=d"', /^hello \/a\/b\?c=d\n$/],
      ['kubectl get --raw "/api/v1/namespaces/$NS/pods/http:target:18082/proxy/"', /^hello \/\n$/],
      ['kubectl expose pod target --port=80 --target-port=18082 --name=web', /exposed/],
      ['kubectl get --raw "/api/v1/namespaces/$NS/services/web:80/proxy/a/b?c=d"', /^hello \/a\/b\?c=d\n$/],
      ['kubectl get --raw "/api/v1/namespaces/$NS/services/http:web:/proxy/"', /^hello \/\n$/],
      ['kubectl get --raw /api/v1/nodes/node-1/proxy/healthz', /^ok$/],
    ],
  },
  ...[
    { protocol: 'websockets', choice: '' },
    { protocol: 'SPDY', choice: overSpdy },
  ].map(({ protocol, choice }): Rule => ({
    name: `kubectl attach over ${protocol} reaches a container, and with stdinOnce the container's stdin closes with the client's`,
    manifest: scripted('while read line; do echo "heard $line"; done; echo over', {
      spec: 'restartPolicy: Never',
      main: 'stdin: true, stdinOnce: true',
    }),
    steps: [
      ready,
      [
        `rm -f "$NS.heard"; { echo one; until grep -qs heard "$NS.heard"; do sleep 0.1; done; } | ${choice} kubectl attach -i target | tee "$NS.heard"`,
        /^heard one$/m,
      ],
      [
        'kubectl wait pod/target --for=jsonpath={.status.phase}=Succeeded --timeout=20s && kubectl logs target',
        /heard one\nover\n$/,
      ],
    ],
  })),
  {
    name: 'kubectl logs supports --previous, --tail, --limit-bytes, --timestamps, --since and --follow',
    manifest: scripted(
      'cd "$CONTAINER_ROOT/kept"; test -e ran || { touch ran; echo earlier; exit 1; }; echo a; echo b; echo c; ' +
        'until test -e go; do sleep 0.1; done; echo d',
      {
        spec: 'restartPolicy: OnFailure\n  volumes: [{name: kept, emptyDir: {}}]',
        main: 'volumeMounts: [{name: kept, mountPath: /kept}]',
      },
    ),
    steps: [
      ['kubectl logs target', /^a\nb\nc\n$/],
      ['kubectl logs target --previous', /^earlier\n$/],
      ['kubectl logs target --tail=2', /^b\nc\n$/],
      ['kubectl logs target --limit-bytes=3', /^a\nb$/],
      ['kubectl logs target --timestamps --tail=1', /^\d{4}-\d\d-\d\dT[\d:.]+Z c\n$/],
      ['kubectl logs target --since=1h', /^a\nb\nc\n$/],
      ['kubectl logs target --since=1s', /^$/],
      ['kubectl logs target --since-time=2100-01-01T00:00:00Z', /^$/],
      // The container writes its last line only after kubectl has printed the previous one, which proves that kubectl
      // follows the log. kubectl exits when the container does.
      [
        'kubectl logs target -f --tail=1 | { read line; echo $line; kubectl exec target -- sh -c \'touch "$CONTAINER_ROOT/kept/go"\'; cat; }',
        /^c\nd\n$/,
      ],
    ],
  },
  {
    name: 'kubectl run -i --rm connects stdin or a terminal to a new pod, and deletes the pod afterwards',
    steps: [
      [
        `${onTerminal('kubectl run shell -it --rm --restart=Never --image=$IMAGE --command -- sh', 'echo $((20 + 22)); exit 5\\n')} || test $? = 5`,
        /42[^]*pod "shell" deleted/,
      ],
      ["kubectl run once -i --rm --restart=Never --image=$IMAGE --command -- cat <<< 'piped'", /piped[^]*deleted/],
    ],
  },
];
