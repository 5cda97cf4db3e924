/** A workload that puts a marker into every kind of traffic between machines, and a capture that looks for it. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { internalAddressOf, nodes, services } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { busyboxImage } from '../../../support/hosts/containers.ts';
import type { Host } from '../../../support/hosts/host.ts';
import type { Hosts } from '../../../support/hosts/hosts.ts';
import { segments } from '../../../support/hosts/network.ts';
import { eventually } from '../machines.ts';
import { type Kubectl, kubectlOn, namespace, podsOn } from '../web-workload.ts';

export const marker = 'private-marker';
export const nodePort = 30_080;
/** The port of a server in each pod that returns what it receives. Pods on the host's network use the next port. */
export const echoPort = 7_000;
export const echoNodePort = 30_700;

export interface Capture {
  /** Ends the capture, and returns a line for each packet between two hosts that has the marker. */
  stop(): Promise<readonly string[]>;
}

let captures = 0;

/** Captures the packets on all links, except those of the router itself, which plays the visitors. */
export async function startCapture({ outside, directory }: Hosts): Promise<Capture> {
  const file = join(directory, `capture-${++captures}`);
  const filter = segments.map((prefix) => `not host ${prefix}.1`).join(' and ');
  const tcpdump = outside.start(['tcpdump', '-Z', 'root', '-n', '-B', '65536', '-i', 'any', '-w', file, filter]);
  await tcpdump.printed(/listening on/);
  return {
    async stop() {
      await tcpdump.stop('SIGINT');
      if (!/^[1-9]\d* packets captured$/m.test(tcpdump.output())) throw new Error(tcpdump.output());
      if (!readFileSync(file).includes(marker)) return [];
      const script = `tcpdump -Z root -nAr "$1" | awk -v marker=${marker} '/^[0-9:.]+ .* IP/ { head = $0 } index($0, marker) { print head }'`;
      return (await outside.sh(script, file)).split('\n').slice(0, 20);
    },
  };
}

/** Each pod serves its node's name and the marker over HTTP, echoes TCP, and logs the marker. */
function daemonSet(app: string, { hostNetwork, offset }: { readonly hostNetwork: boolean; readonly offset: number }) {
  const script = `mkdir -p /tmp/cgi-bin; cd /tmp; echo $NODE ${marker} >${marker}; echo ${marker}
    printf '#!/bin/sh\\necho; echo $REMOTE_ADDR' >cgi-bin/client; chmod +x cgi-bin/client
    nc -ll -p ${echoPort + offset} -e cat & exec httpd -f -p 0.0.0.0:${8080 + offset}`;
  const container = {
    name: app,
    image: busyboxImage,
    command: ['sh', '-c', script],
    env: [{ name: 'NODE', valueFrom: { fieldRef: { fieldPath: 'spec.nodeName' } } }],
  };
  const pod = {
    hostNetwork,
    dnsPolicy: 'ClusterFirstWithHostNet',
    terminationGracePeriodSeconds: 0,
    tolerations: [{ operator: 'Exists' }],
    containers: [container],
  };
  const template = { metadata: { labels: { app } }, spec: pod };
  const ports = [
    { name: 'http', port: 80, targetPort: 8080 + offset, nodePort: nodePort + offset },
    { name: 'echo', port: echoPort, targetPort: echoPort + offset, nodePort: echoNodePort + offset },
  ];
  const backend = { service: { name: app, port: { number: 80 } } };
  const rules = [{ host: `${app}.example`, http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }];
  const metadata = { name: app };
  return [
    { apiVersion: 'apps/v1', kind: 'DaemonSet', metadata, spec: { selector: { matchLabels: { app } }, template } },
    { apiVersion: 'v1', kind: 'Service', metadata, spec: { type: 'NodePort', selector: { app }, ports } },
    { apiVersion: 'networking.k8s.io/v1', kind: 'Ingress', metadata, spec: { rules } },
  ];
}

export interface MarkedNode {
  readonly name: string;
  /** The Node's `InternalIP`. */
  readonly address: string;
  readonly podIp: string;
  /** The names of its pod with a network of its own, and of the one on the host's network. */
  readonly pods: readonly [string, string];
}

export interface MarkedWorkload {
  readonly kubectl: Kubectl;
  /** Waits until both pods run on each of the named nodes. */
  on(names: readonly string[]): Promise<readonly MarkedNode[]>;
  /** Returns the HTTP addresses of the nodes' pods and node ports, and of both Services. */
  targetsOf(all: readonly MarkedNode[]): readonly string[];
  /** Waits until the pod has fetched the marker from every target. */
  reach(pod: string, targets: readonly string[]): Promise<void>;
}

/** Runs the pods `own` and `host` on every node, each behind a NodePort Service and an Ingress. */
export async function startMarkedWorkload(hosts: Hosts, server: Host, api: ApiClient): Promise<MarkedWorkload> {
  await server.sh('flotilla image load "$1"', await hosts.busyboxArchive());
  const kubectl = kubectlOn(server);
  await kubectl.apply(
    { apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } },
    ...daemonSet('own', { hostNetwork: false, offset: 0 }),
    ...daemonSet('host', { hostNetwork: true, offset: 1 }),
  );
  const { items } = await api.resource(services).list({ namespace });
  return {
    kubectl,
    async on(names) {
      const [own, host] = await Promise.all([podsOn(api, 'own', names), podsOn(api, 'host', names)]);
      const all = (await api.resource(nodes).list()).items;
      return names.map((name, i) => ({
        name,
        address: all.flatMap((node) => (node.metadata.name === name ? (internalAddressOf(node) ?? []) : []))[0] ?? '',
        podIp: own[i]?.status?.podIP ?? '',
        pods: [own[i]?.metadata.name ?? '', host[i]?.metadata.name ?? ''],
      }));
    },
    targetsOf: (all) => [
      ...all.flatMap(({ address, podIp }) => [`${podIp}:8080`, `${address}:8081`, `${address}:${nodePort}`]),
      ...items.map(({ spec }) => spec.clusterIP ?? ''),
    ],
    async reach(pod, targets) {
      const script = `for target; do timeout 3 wget -qO- $target/${marker} 2>/dev/null | grep -q ${marker} || echo $target; done`;
      let missing = targets;
      const hasReachedAll = async (): Promise<boolean> => {
        missing = (await kubectl('exec', pod, '--', 'sh', '-c', script, 'sh', ...missing)).split('\n').filter(Boolean);
        return missing.length === 0;
      };
      await eventually(`${pod} reaches all targets`, hasReachedAll).catch((cause: unknown) => {
        throw new Error(`${pod} does not reach ${missing.join(', ')}`, { cause });
      });
    },
  };
}

/**
 * Makes a pod send the marker for the rest of its life: by HTTP to the targets, and in DNS queries to other servers. The
 * pod also keeps a connection open to each echo server.
 */
export async function keepSending(
  { kubectl }: MarkedWorkload,
  pod: string,
  { targets, all }: { readonly targets: readonly string[]; readonly all: readonly MarkedNode[] },
): Promise<void> {
  const streams = all
    .flatMap(({ address, podIp }) => [`${podIp} ${echoPort}`, `${address} ${echoPort + 1}`])
    .map((target) => `(while sleep 0.5; do echo ${marker}; done | nc ${target}) &`);
  const script = `${streams.join(' ')}
    while sleep 1; do for target in ${targets.join(' ')}; do timeout 1 wget -qO- $target/${marker}; done
      for server in ${all.map(({ address }) => address).join(' ')}; do timeout 1 nslookup ${marker}.own $server:10053; done
    done`;
  await kubectl('exec', pod, '--', 'sh', '-c', 'setsid sh -c "$1" >/dev/null 2>&1 </dev/null &', 'sh', script);
}
