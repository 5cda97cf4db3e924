/**
 * Appends awkward text to each string of a pod, a Service and a NetworkPolicy. The API must refuse it, or it must stay
 * harmless in the nftables rulesets, /etc/hosts and /etc/resolv.conf. cli's `awkward-text.test.ts` covers other formats.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  ApiError,
  type KubeObject,
  dockerAnnotation,
  endpointSlices,
  networkPolicies,
  pods,
  services,
} from '@flotilla/api';
import { type ResourceType, createMemoryServer } from '@flotilla/api-client';
import { formatResolverFile } from '@flotilla/base';
import { compilePolicies, policyRuleset, serviceRuleset, serviceTable } from '@flotilla/proxy';
import t from 'tap';
import { buildDnsConfig } from '../dist/container/config/dns-config.js';
import { hostsMount } from '../dist/container/config/host-names.js';

const marker = 'injected';
const suffixes = ['\n', '\r', '; ', '" ', ' } ', ' # ', ' '].map((separator) => separator + marker);
const metadata = { namespace: 'default', name: 'web', labels: { app: 'web' } };
const port = { name: 'http', protocol: 'TCP' };

const sample = {
  docker: { hosts: [{ name: 'db', address: '10.0.0.9' }], ownNames: ['alias'], searchedNetworks: ['front'] },
  pod: {
    metadata,
    spec: {
      nodeName: 'own',
      hostname: 'web',
      hostAliases: [{ ip: '10.0.0.8', hostnames: ['cache'] }],
      dnsConfig: { nameservers: ['10.0.0.53'], searches: ['example.test'], options: [{ name: 'ndots', value: '2' }] },
      containers: [
        { name: 'web', image: 'web', ports: [{ ...port, containerPort: 80, hostPort: 81, hostIP: '10.0.0.1' }] },
      ],
    },
    status: { phase: 'Running', podIP: '10.244.0.2', podIPs: [{ ip: '10.244.0.2' }] },
  },
  service: {
    metadata,
    spec: {
      type: 'LoadBalancer',
      clusterIP: '10.96.0.7',
      externalIPs: ['192.0.2.7'],
      loadBalancerSourceRanges: ['198.51.100.0/24'],
      sessionAffinity: 'ClientIP',
      ports: [{ ...port, port: 80, nodePort: 30080 }],
    },
    status: { loadBalancer: { ingress: [{ ip: '192.0.2.8' }] } },
  },
  slice: {
    metadata: { ...metadata, labels: { 'kubernetes.io/service-name': 'web' } },
    addressType: 'IPv4',
    endpoints: [{ addresses: ['10.244.0.2'] }],
    ports: [{ ...port, port: 80 }],
  },
  policy: {
    metadata,
    spec: {
      podSelector: { matchLabels: { app: 'web' } },
      ingress: [
        {
          from: [{ ipBlock: { cidr: '10.1.0.0/16', except: ['10.1.2.0/24'] } }],
          ports: [{ protocol: 'TCP', port: 'http' }],
        },
      ],
    },
  },
};

/** Yields a copy of `value` for each of its strings, with `suffix` appended to that one. */
function* variantsOf<T>(value: T, suffix: string): Generator<T> {
  if (typeof value === 'string') yield (value + suffix) as T;
  if (typeof value !== 'object' || value === null) return;
  for (const [key, child] of Object.entries(value) as [string, unknown][]) {
    for (const variant of variantsOf(child, suffix)) yield Object.assign(structuredClone(value), { [key]: variant });
  }
}

/** The API refuses an invalid field, and the kubelet an invalid annotation. */
function ignoreRefusal(error: Error): undefined {
  const isInvalid = error instanceof ApiError && [400, 422].includes(error.status.code);
  if (!isInvalid && !error.message.includes('invalid option')) throw error;
}

async function store({ docker, pod, service, slice, policy }: typeof sample) {
  const client = createMemoryServer().client();
  const create = async <T extends KubeObject>(kind: ResourceType<T>, given: object): Promise<T> => {
    const { status, ...object } = given as T & { status?: object };
    const created = await client.resource(kind).create(object as T);
    return status ? await client.resource(kind).updateStatus({ ...created, status }) : created;
  };
  const annotations = { [dockerAnnotation]: JSON.stringify(docker) };
  return {
    pod: await create(pods, { ...pod, metadata: { ...pod.metadata, annotations } }),
    service: await create(services, service),
    slice: await create(endpointSlices, slice),
    policy: await create(networkPolicies, policy),
  };
}

const podsDirectory = mkdtempSync(join(tmpdir(), 'flotilla-awkward-'));
t.teardown(() => rmSync(podsDirectory, { recursive: true }));

async function render({ pod, service, slice, policy }: Awaited<ReturnType<typeof store>>) {
  const routes = serviceTable({
    services: [service],
    slices: [slice],
    pods: [pod],
    nodeLoadBalancers: true,
    nodePortAddresses: ['10.0.0.1'],
  });
  const compiled = await compilePolicies({
    policies: [policy],
    pods: [pod],
    namespaces: [],
    nodeName: 'own',
    family: 'IPv4',
  });
  const parts = [
    ...serviceRuleset(routes, { family: 'IPv4', clusterRanges: [], onAffinityDropped: String }),
    ...policyRuleset(compiled, []),
  ];
  const node = () => ({ servers: [], searches: [], options: [] });
  const [hosts] = hostsMount(pod.spec.containers[0], { podsDirectory, pod, addresses: ['10.244.0.2'], aliases: [] });
  return {
    rules: JSON.stringify(parts.map(({ sets, chains, elements }) => [[...sets], [...chains], elements])),
    hosts: readFileSync(hosts.host_path, 'utf8'),
    resolver: formatResolverFile(buildDnsConfig(pod, { clusterDns: ['10.96.0.10'], clusterDomain: 'local', node })),
  };
}

t.test("a user's text adds no rule to a ruleset, and no line to a pod's hosts or resolver file", async (t) => {
  t.match(await render(await store(sample)), {
    rules: /^(?=.*10\.96\.0\.7)(?=.*192\.0\.2\.8)(?=.*198\.51\.100\.0)(?=.*10\.1\.0\.0)/,
    hosts: /cache[^]*db[^]*alias/,
    resolver: /front[^]*ndots:2/,
  });
  const leaks: string[] = [];
  let accepted = 0;
  for (const variant of suffixes.flatMap((suffix) => [...variantsOf(sample, suffix)])) {
    const rendered = await store(variant).then(render).catch(ignoreRefusal);
    if (!rendered) continue;
    accepted++;
    const { rules, hosts, resolver } = rendered;
    if (rules.includes(marker)) leaks.push(rules);
    leaks.push(...[hosts, resolver].filter((text) => new RegExp(`^${marker}`, 'm').test(text)));
  }
  t.strictSame(leaks, []);
  t.ok(accepted > 0, `${accepted} variants were accepted`);
});
