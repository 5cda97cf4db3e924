/**
 * Test cases for the resource usage of pods and nodes, as `kubectl top` and Prometheus read it, without any add-on
 * installed.
 */
import type { Rule } from './rule.ts';

const manifest = `
apiVersion: v1
kind: Pod
metadata: { name: busy, labels: { app: busy } }
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - { name: main, image: none, command: [sh, -c, 'while true; do i=0; while [ $i -lt 20000 ]; do i=$((i+1)); done; sleep 0.1; done'] }
    - { name: side, image: none, command: [sleep, '3600'] }
`;
const stats = 'kubectl get --raw "/api/v1/nodes/$(kubectl get pod busy -o jsonpath={.spec.nodeName})/proxy';

export const usageRules: readonly Rule[] = [
  {
    name: 'kubectl top reports the CPU and memory use of pods, containers and nodes',
    manifest,
    steps: [
      ['kubectl top pods --containers', /^busy +main +[1-9]\d*m +\d+Mi *\nbusy +side +0m +\d+Mi *\n$/m],
      ['kubectl top pods -l app=busy --no-headers', /^busy +[1-9]\d*m +\d+Mi *\n$/],
      ['kubectl top pods -l app=idle', /^$/],
      ['kubectl top nodes', /^\S+ +[1-9]\d*m +\d+% +[1-9]\d*Mi +\d+% *$/m],
    ],
  },
  {
    name: 'the kubelet serves /stats/summary, /metrics/resource and /metrics/cadvisor with the standard field and metric names',
    manifest,
    steps: [
      [`${stats}/stats/summary" | grep -o '"usageNanoCores":[1-9]' | head -1`, /^"usageNanoCores":/],
      [
        `${stats}/metrics/resource" | grep "pod=\\"busy\\""`,
        /^container_cpu_usage_seconds_total\{container="main",namespace="\S+",pod="busy"\} [\d.]+ \d{13}$/m,
      ],
      // The `image` label depends on the runtime: it is `none` or empty for a container that runs without an image, and
      // otherwise the image's id.
      [
        `${stats}/metrics/cadvisor" | grep "pod=\\"busy\\""`,
        /^container_memory_working_set_bytes\{container="side",namespace="\S+",pod="busy",id="\S+",image="(?:none|sha256:\w+)?",name="\w+"\} [1-9]\d* \d{13}$/m,
      ],
    ],
  },
  {
    name: "the kubelet reports a pod's network traffic when pods have their own network namespaces",
    on: ['sandbox'],
    manifest,
    steps: [
      [
        `${stats}/metrics/cadvisor" | grep "pod=\\"busy\\""`,
        /^container_network_receive_bytes_total\{namespace="\S+",pod="busy",interface="eth0"\} \d+ \d{13}$/m,
      ],
    ],
  },
];
