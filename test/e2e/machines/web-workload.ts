/**
 * A test workload for traffic between hosts: a Deployment of web servers behind a LoadBalancer Service. One page
 * returns the pod's node name, and another returns the client's address.
 */
import { type Pod, isTerminating, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { busyboxImage } from '../../support/hosts/containers.ts';
import type { Host } from '../../support/hosts/host.ts';
import { kubernetesProgram } from '../../support/programs.ts';
import { eventually, stateDirectory } from './machines.ts';

export const namespace = 'traffic';

export interface Kubectl {
  /** Runs kubectl with these arguments and returns its trimmed stdout. Rejects if kubectl fails. */
  (...args: readonly string[]): Promise<string>;
  apply(...objects: readonly object[]): Promise<string>;
}

/**
 * Matches the errors that kubectl prints while the store elects a leader. An overloaded machine can cause an election
 * at any time.
 */
const transientError = /etcdserver: |ServiceUnavailable|unable to handle the request/;

/**
 * Returns a function that runs kubectl on a server, by default in {@link namespace}, with `flags` before each command.
 * It retries after transient errors, so a command may be executed more than once.
 */
export function kubectlOn(server: Pick<Host, 'run'>, inNamespace = namespace, ...flags: readonly string[]): Kubectl {
  const argv = [
    kubernetesProgram('kubectl'),
    `--kubeconfig=${stateDirectory}/kubeconfig`,
    `--namespace=${inNamespace}`,
    ...flags,
  ];
  const run = async (args: readonly string[], input = ''): Promise<string> => {
    let output = '';
    await until(
      `kubectl ${args.join(' ')} gets an answer`,
      async () => {
        const { code, stdout, stderr } = await server.run([...argv, ...args], { input });
        if (code !== 0 && !transientError.test(stderr)) throw new Error(`kubectl ${args.join(' ')}: ${stderr}`);
        output = stdout.trim();
        return code === 0;
      },
      { pauseMs: 500 },
    );
    return output;
  };
  const apply = (...items: readonly object[]): Promise<string> =>
    run(['apply', '--validate=false', '--filename=-'], JSON.stringify({ apiVersion: 'v1', kind: 'List', items }));
  return Object.assign((...args: readonly string[]) => run(args), { apply });
}

const server = `mkdir /tmp/cgi-bin; cd /tmp; echo $NODE >index.html
printf '#!/bin/sh\\necho; echo $REMOTE_ADDR' >cgi-bin/client; chmod +x cgi-bin/client
echo serving on $NODE; exec httpd -f -p 0.0.0.0:8080`;

interface PodExtras {
  readonly tolerations?: readonly object[];
  readonly volumeMounts?: readonly object[];
}

/**
 * Returns a pod template for the web server, with the label `app`. Its pods are spread evenly over `nodeNames` and run
 * nowhere else.
 */
export function webTemplate(app: string, nodeNames: readonly string[], { tolerations, volumeMounts }: PodExtras = {}) {
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In', values: nodeNames }];
  const container = {
    name: 'web',
    image: busyboxImage,
    command: ['sh', '-c', server],
    env: [{ name: 'NODE', valueFrom: { fieldRef: { fieldPath: 'spec.nodeName' } } }],
    volumeMounts,
  };
  const spread = {
    maxSkew: 1,
    topologyKey: 'kubernetes.io/hostname',
    whenUnsatisfiable: 'DoNotSchedule',
    nodeTaintsPolicy: 'Honor',
  };
  return {
    metadata: { labels: { app } },
    spec: {
      terminationGracePeriodSeconds: 0,
      tolerations,
      affinity: {
        nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchExpressions }] } },
      },
      topologySpreadConstraints: [{ ...spread, labelSelector: { matchLabels: { app } } }],
      containers: [container],
    },
  };
}

export function loadBalancer(name: string, port: number, spec: object = {}): object {
  const ports = [{ port, targetPort: 8080 }];
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name },
    spec: { type: 'LoadBalancer', selector: { app: 'web' }, ports, ...spec },
  };
}

export const webPort = 8000;

/**
 * Returns the manifests of the test namespace, of the Deployment `web` with one pod on each of `nodeNames`, and of its
 * LoadBalancer Service.
 */
export function webObjects(nodeNames: readonly string[], extras?: PodExtras): readonly object[] {
  const spec = {
    replicas: nodeNames.length,
    selector: { matchLabels: { app: 'web' } },
    template: webTemplate('web', nodeNames, extras),
  };
  return [
    { apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } },
    { apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name: 'web' }, spec },
    loadBalancer('web', webPort),
  ];
}

export async function readyPods(api: ApiClient, app: string): Promise<readonly Pod[]> {
  const { items } = await api.resource(pods).list({ namespace, labelSelector: `app=${app}` });
  const isReady = ({ status }: Pod) => status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True');
  return items.filter((pod) => isReady(pod) && !isTerminating(pod));
}

/**
 * Waits until the Ready pods of `app` run on exactly the nodes in `nodeNames`, and returns the pods in the order of
 * that list.
 */
export async function podsOn(api: ApiClient, app: string, nodeNames: readonly string[]): Promise<readonly Pod[]> {
  let found: readonly Pod[] = [];
  const rank = ({ spec }: Pod): number => nodeNames.indexOf(spec.nodeName ?? '');
  await eventually(`the pods of ${app} are Ready on ${nodeNames.join(', ')}`, async () => {
    found = (await readyPods(api, app)).toSorted((a, b) => rank(a) - rank(b));
    return found.map(({ spec }) => spec.nodeName).join() === nodeNames.join();
  });
  return found;
}
