/** Tests `serviceTable`, which computes the proxy's routes from Services, EndpointSlices and pods with host ports. */
import t from 'tap';
import {
  type EndpointSlice,
  type Service,
  type ServiceSpec,
  encodeDockerServiceOptions,
  serviceLabel,
} from '@flotilla/api';
import { serviceRuleset, serviceTable } from '@flotilla/proxy';

function service(name: string, spec: ServiceSpec, created = '2026-01-01T00:00:00Z'): Service {
  const metadata = { name, namespace: 'default', uid: name, creationTimestamp: created };
  return { apiVersion: 'v1', kind: 'Service', metadata, spec };
}

function slice(name: string, more: Partial<EndpointSlice>): EndpointSlice {
  const labels = { 'kubernetes.io/service-name': name };
  const metadata = { name: `${name}-1`, namespace: 'default', labels };
  return {
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata,
    addressType: 'IPv4',
    endpoints: [],
    ports: [],
    ...more,
  };
}

function table(services: readonly Service[], slices: readonly EndpointSlice[]) {
  return serviceTable({ services, slices, nodePortAddresses: ['127.0.0.1'] });
}

t.test('the Service kubernetes gets no route if its cluster IP is a loopback address', async (t) => {
  const count = (clusterIP: string) => table([service('kubernetes', { clusterIP, ports: [{ port: 443 }] })], []).size;
  t.strictSame([count('10.96.0.1'), count('127.9.0.1')], [1, 0]);
});

t.test('serviceTable matches Service ports to EndpointSlice ports by name and protocol', async (t) => {
  const ports = [
    { name: 'web', port: 80, protocol: 'TCP' },
    { name: 'admin', port: 81, protocol: 'TCP' },
  ];
  const endpoints = [{ addresses: ['127.1.0.1'], conditions: { ready: true } }];
  const sliced = [
    { name: 'admin', port: 9000, protocol: 'TCP' },
    { name: 'web', port: 8080, protocol: 'TCP' },
  ];
  const routes = table(
    [service('web', { clusterIP: '127.9.0.1', ports })],
    [slice('web', { endpoints, ports: sliced })],
  );
  t.same(routes.get('TCP 127.9.0.1:80')?.endpoints, [{ address: '127.1.0.1', port: 8080 }]);
  t.same(routes.get('TCP 127.9.0.1:81')?.endpoints, [{ address: '127.1.0.1', port: 9000 }]);
});

t.test(
  'endpoint conditions determine which endpoints get new connections and which keep their existing ones',
  async (t) => {
    const of = (address: string, conditions: object) => ({ addresses: [address], conditions });
    const endpoints = [
      of('ready', { ready: true }),
      of('unknown', {}),
      of('unready', { ready: false, serving: false, terminating: false }),
      of('ending', { ready: false, serving: true, terminating: true }),
      of('given-up', { ready: false, serving: false, terminating: true }),
    ];
    const ports = [{ port: 80, protocol: 'TCP' }];
    const route = table([service('web', { clusterIP: '127.9.0.1', ports })], [slice('web', { endpoints, ports })]).get(
      'TCP 127.9.0.1:80',
    );
    t.same(
      route?.endpoints.map(({ address }) => address),
      ['ready', 'unknown'],
    );
    t.same([...(route?.alive ?? [])], ['ready:80', 'unknown:80', 'unready:80', 'ending:80']);
  },
);

t.test('a port that Compose publishes uses unhealthy endpoints only if no endpoint is serving', async (t) => {
  const ports = [{ port: 80, nodePort: 30_080, protocol: 'TCP' }];
  const plain = service('web', { type: 'NodePort', clusterIP: '127.9.0.1', ports });
  const used = (servesUnhealthy: boolean, ...addresses: string[]) => {
    const metadata = { ...plain.metadata, annotations: encodeDockerServiceOptions({ servesUnhealthy }) };
    const endpoints = addresses.map((one) => ({
      addresses: [one],
      conditions: { ready: one === 'well', serving: one === 'well', terminating: one === 'ending' },
    }));
    return table([{ ...plain, metadata }], [slice('web', { endpoints, ports })])
      .get('TCP 127.0.0.1:30080')
      ?.endpoints.map(({ address }) => address);
  };
  t.strictSame(
    [used(true, 'sick', 'ending'), used(true, 'sick', 'well'), used(false, 'sick')],
    [['sick'], ['well'], []],
  );
});

t.test('serviceTable ignores EndpointSlices of other Services and other namespaces', async (t) => {
  const ports = [{ port: 80, protocol: 'TCP' }];
  const endpoints = [{ addresses: ['127.1.0.1'], conditions: { ready: true } }];
  const foreign = slice('web', { endpoints, ports });
  const elsewhere = { ...foreign, metadata: { ...foreign.metadata, namespace: 'other' } };
  const routes = table(
    [service('web', { clusterIP: '127.9.0.1', ports })],
    [slice('api', { endpoints, ports }), elsewhere],
  );
  t.same(routes.get('TCP 127.9.0.1:80')?.endpoints, []);
});

t.test('if two Services claim the same address and port, serviceTable routes it to the older Service', async (t) => {
  const spec = { clusterIP: '127.9.0.1', ports: [{ port: 80, protocol: 'TCP' }] };
  const routes = table([service('new', spec, '2026-02-01T00:00:00Z'), service('old', spec)], []);
  t.equal(routes.get('TCP 127.9.0.1:80')?.owner.metadata.name, 'old');
});

t.test(
  'an external IP cannot take over the cluster IP or node port of another Service, even a newer one',
  async (t) => {
    const ports = [{ port: 80, nodePort: 30_080 }];
    const owner = service('owner', { type: 'NodePort', clusterIP: '127.9.0.1', ports }, '2026-02-01T00:00:00Z');
    const externalIPs = ['127.9.0.1', '127.0.0.1'];
    const thief = service('thief', { clusterIP: '127.9.0.2', externalIPs, ports: [{ port: 80 }, { port: 30_080 }] });
    for (const routes of [table([owner, thief], []), table([thief, owner], [])]) {
      for (const key of ['TCP 127.9.0.1:80', 'TCP 127.0.0.1:30080']) t.equal(routes.get(key)?.owner, owner, key);
    }
  },
);

t.test(
  'serviceTable defaults the session affinity timeout to 3 hours, and creates no route for a headless Service',
  async (t) => {
    const ports = [{ port: 80, protocol: 'TCP' }];
    const affine = service('affine', { clusterIP: '127.9.0.1', ports, sessionAffinity: 'ClientIP' });
    const headless = service('headless', { clusterIP: 'None', ports: [{ port: 80 }] });
    const routes = table([affine, headless], []);
    t.same([...routes.keys()], ['TCP 127.9.0.1:80']);
    t.equal(routes.get('TCP 127.9.0.1:80')?.affinityMs, 10_800_000);
  },
);

t.test(
  'serviceTable routes a load balancer IP unless its ipMode is Proxy, and gives port 80 the unprivileged fallback port 8080',
  async (t) => {
    const ports = [{ port: 80, protocol: 'TCP' }];
    const balanced = {
      ...service('web', {
        type: 'LoadBalancer',
        clusterIP: '10.96.0.7',
        ports: [{ ...ports[0], port: 80, nodePort: 30_080 }],
      }),
      status: { loadBalancer: { ingress: [{ ip: '127.12.0.1' }, { ip: '127.12.0.2', ipMode: 'Proxy' }] } },
    };
    const input = { services: [balanced], slices: [], nodePortAddresses: ['127.0.0.1'] };
    t.same([...serviceTable(input).keys()], ['TCP 10.96.0.7:80', 'TCP 127.0.0.1:30080', 'TCP 127.12.0.1:80']);
    const outside = serviceTable({ ...input, clusterAddresses: false });
    t.same([...outside.keys()], ['TCP 127.0.0.1:30080', 'TCP 127.12.0.1:80']);
    t.equal(outside.get('TCP 127.12.0.1:80')?.substitutePort, 8080);
  },
);

t.test(
  'serviceTable uses terminating endpoints only as a last resort, and honors traffic policies and zone hints',
  async (t) => {
    const ports = [{ port: 80, protocol: 'TCP', nodePort: 30_080 }];
    const at = (address: string, nodeName: string, more: object = {}) => ({ addresses: [address], nodeName, ...more });
    const ending = { conditions: { ready: false, serving: true, terminating: true } };
    const addressesOf = (spec: ServiceSpec, endpoints: EndpointSlice['endpoints'], key = 'TCP 127.9.0.1:80') => {
      const table = serviceTable({
        services: [service('web', { clusterIP: '127.9.0.1', ports, ...spec })],
        slices: [slice('web', { endpoints, ports })],
        nodePortAddresses: ['127.0.0.1'],
        node: { name: 'here', zone: 'z1' },
      });
      const { endpoints: found = [], insideEndpoints = [], isSilent } = table.get(key) ?? {};
      return `${found.map(({ address }) => address).join()}|${insideEndpoints.map(({ address }) => address).join()}|${isSilent ?? ''}`;
    };
    t.equal(addressesOf({}, [at('a', 'here', ending), at('b', 'there', ending)]), 'a,b||');
    t.equal(addressesOf({}, [at('a', 'here', ending), at('b', 'there')]), 'b||');
    t.equal(addressesOf({ internalTrafficPolicy: 'Local' }, [at('a', 'here'), at('b', 'there')]), 'a||');
    t.equal(addressesOf({ internalTrafficPolicy: 'Local' }, [at('b', 'there')]), '||');
    const local: ServiceSpec = { type: 'NodePort', externalTrafficPolicy: 'Local' };
    t.equal(addressesOf(local, [at('a', 'here'), at('b', 'there')], 'TCP 127.0.0.1:30080'), 'a|a,b|false');
    t.equal(addressesOf(local, [at('b', 'there')], 'TCP 127.0.0.1:30080'), '|b|true');
    const zone = (name: string) => ({ hints: { forZones: [{ name }] } });
    t.equal(addressesOf({}, [at('a', 'x', zone('z1')), at('b', 'y', zone('z2'))]), 'a||');
    t.equal(addressesOf({}, [at('a', 'x', zone('z2')), at('b', 'y', zone('z2'))]), 'a,b||', 'nobody is without a zone');
    t.equal(addressesOf({}, [at('a', 'x', zone('z1')), at('b', 'y')]), 'a,b||', 'hints count only if all have them');
  },
);

t.test("serviceTable routes a pod's hostPort on the node's address, except for a hostNetwork pod", async (t) => {
  const container = { name: 'a', image: 'none', ports: [{ containerPort: 80, hostPort: 38_080 }] };
  const pod = (name: string, more: object) => ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, namespace: 'default' },
    spec: { containers: [container], ...more },
    status: { phase: 'Running', podIP: '10.244.0.3' },
  });
  const input = { services: [], slices: [], nodePortAddresses: ['10.243.0.11'] };
  const routes = serviceTable({ ...input, pods: [pod('own', {}), pod('shared', { hostNetwork: true })] });
  t.same([...routes.keys()], ['TCP 10.243.0.11:38080']);
  t.same(routes.get('TCP 10.243.0.11:38080')?.endpoints, [{ address: '10.244.0.3', port: 80 }]);
});

t.test(
  "only a local cluster's proxy binds the address that a host port names, and only for a Compose service",
  async (t) => {
    const ports = ['', '0.0.0.0', '::', '192.0.2.1', 'example.com'].map((hostIP, i) => ({
      containerPort: 80,
      hostPort: i + 1,
      hostIP,
    }));
    const served = (labels: Record<string, string>, options: { bindsNamedAddresses?: boolean }): string => {
      const pod = {
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name: 'a', namespace: 'default', labels },
        spec: { containers: [{ name: 'a', image: 'none', ports }] },
        status: { phase: 'Running', podIP: '10.244.0.3' },
      };
      return [
        ...serviceTable({ services: [], slices: [], nodePortAddresses: ['127.0.0.1'], pods: [pod], ...options }).keys(),
      ].join();
    };
    const [replica, local] = [{ [serviceLabel]: 'web' }, { bindsNamedAddresses: true }];
    t.equal(served(replica, local), 'TCP 127.0.0.1:1,TCP 0.0.0.0:2,TCP [::]:3,TCP 192.0.2.1:4');
    t.equal(served({}, local), 'TCP 127.0.0.1:1,TCP 127.0.0.1:2');
    t.equal(served(replica, {}), 'TCP 127.0.0.1:1,TCP 127.0.0.1:2');
  },
);

t.test(
  "a proxy that runs outside the cluster network forwards a hostNetwork pod's hostPort to the pod only if the port's hostIP is 127.0.0.1",
  async (t) => {
    const ports = [80, 9100].map((port) => ({
      containerPort: port,
      hostPort: port,
      hostIP: port === 80 ? '127.0.0.1' : '',
    }));
    const pod = {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'a', namespace: 'default' },
      spec: { hostNetwork: true, containers: [{ name: 'a', image: 'none', ports }] },
      status: { phase: 'Running', podIP: '10.243.0.11' },
    };
    const input = { services: [], slices: [], nodePortAddresses: ['127.0.0.1'], pods: [pod] };
    t.match(
      [...serviceTable({ ...input, clusterAddresses: false }).values()],
      [{ host: '127.0.0.1', port: 80, substitutePort: 8080, endpoints: [{ address: '10.243.0.11', port: 80 }] }],
    );
    t.same([serviceTable({ ...input, clusterAddresses: false }).size, serviceTable(input).size], [1, 0]);
  },
);

t.test(
  'a hostPort that several pods share is routed to the ready pods, or to all of them if none is ready',
  async (t) => {
    const pod = (podIP: string, ready: string) => ({
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: podIP, namespace: 'default' },
      spec: { containers: [{ name: 'a', image: 'none', ports: [{ containerPort: 80, hostPort: 38_080 }] }] },
      status: { phase: 'Running', podIP, conditions: [{ type: 'Ready', status: ready }] },
    });
    const addressesOf = (...states: string[]) => {
      const pods = states.map((ready, i) => pod(`10.244.${i}.3`, ready));
      const routes = serviceTable({ services: [], slices: [], nodePortAddresses: ['127.0.0.1'], pods });
      return routes.get('TCP 127.0.0.1:38080')?.endpoints.map(({ address }) => address);
    };
    t.same(addressesOf('False', 'True', 'True'), ['10.244.1.3', '10.244.2.3']);
    t.same(addressesOf('False', 'False'), ['10.244.0.3', '10.244.1.3']);
  },
);

t.test(
  'a load balancer port below 1024 gets an unprivileged fallback port, such as 8443 for 443, unless the Service already uses that port',
  async (t) => {
    const ports = [80, 443, 8080].map((port) => ({ name: `p${port}`, port, protocol: 'TCP' }));
    const status = { loadBalancer: { ingress: [{ ip: '127.9.1.1' }] } };
    const routes = table([{ ...service('web', { type: 'LoadBalancer', ports }), status }], []);
    t.same(
      ports.map(({ port }) => routes.get(`TCP 127.9.1.1:${port}`)?.substitutePort),
      [undefined, 8443, undefined],
    );
  },
);

t.test(
  'endpoints on a node that does not answer probes are used only if the Service has no other endpoints',
  async (t) => {
    const web = service('web', { clusterIP: '10.96.0.7', ports: [{ port: 80 }] });
    const endpoints = [
      { addresses: ['10.244.1.2'], nodeName: 'n1' },
      { addresses: ['10.244.2.2'], nodeName: 'n2' },
      { addresses: ['192.0.2.3'] },
    ];
    const slices = [slice('web', { endpoints, ports: [{ port: 80 }] })];
    const usedWithout = (...suspects: readonly string[]) =>
      serviceTable({ services: [web], slices, nodePortAddresses: [], suspects: new Set(suspects) })
        .get('TCP 10.96.0.7:80')
        ?.endpoints.map(({ address }) => address);
    t.same(usedWithout('n1'), ['10.244.2.2', '192.0.2.3']);
    t.same(usedWithout('n1', '192.0.2.3'), ['10.244.2.2']);
    t.same(usedWithout('n1', 'n2', '192.0.2.3'), ['10.244.1.2', '10.244.2.2', '192.0.2.3']);
  },
);

t.test(
  "a LoadBalancer Service on a node's IP is served only on the ports listed in its status, and yields a port that another Service uses as a node port",
  async (t) => {
    const given = [80, 30_080].map((port) => ({ port, protocol: 'TCP' }));
    const ports = [...given, { port: 81 }];
    const status = { loadBalancer: { ingress: [{ ip: '192.0.2.2', ipMode: 'Proxy', ports: given }] } };
    const web = { ...service('web', { type: 'LoadBalancer', ports }), status };
    const later = service(
      'later',
      { type: 'NodePort', ports: [{ port: 80, nodePort: 30_080 }] },
      '2026-02-01T00:00:00Z',
    );
    const clashes: string[] = [];
    const routes = serviceTable({
      services: [web, later],
      slices: [],
      nodePortAddresses: ['192.0.2.1'],
      nodeLoadBalancers: true,
      onClash: (loser, winner) => clashes.push(`${loser.owner.metadata.name} yields to ${winner.owner.metadata.name}`),
    });
    t.same(
      [...routes].map(([key, { owner }]) => `${key} ${owner.metadata.name}`),
      ['TCP 192.0.2.1:80 web', 'TCP 192.0.2.1:30080 later'],
    );
    t.same(clashes, ['web yields to later']);
  },
);

t.test(
  "serviceTable serves load balancers and node ports on a machine's extra IP addresses, unless a Service's external IP claims the same address and port",
  async (t) => {
    const status = {
      loadBalancer: { ingress: [{ ip: '192.0.2.1', ipMode: 'Proxy', ports: [{ port: 80, protocol: 'TCP' }] }] },
    };
    const web = { ...service('web', { type: 'LoadBalancer', ports: [{ port: 80, nodePort: 30_080 }] }), status };
    const allowed = service('allowed', { externalIPs: ['192.0.2.3'], ports: [{ port: 80 }] }, '2026-02-01T00:00:00Z');
    const input = { services: [web, allowed], slices: [], nodePortAddresses: ['192.0.2.1'], nodeLoadBalancers: true };
    const servedWith = (loadBalancers: readonly string[], nodePorts: readonly string[]) =>
      [...serviceTable({ ...input, furtherAddresses: { loadBalancers, nodePorts } })]
        .filter(([, { host }]) => host !== '192.0.2.1')
        .map(([key, { owner }]) => `${key} ${owner.metadata.name}`);
    t.same(servedWith(['192.0.2.2', '192.0.2.3'], []), ['TCP 192.0.2.2:80 web', 'TCP 192.0.2.3:80 allowed']);
    t.same(servedWith([], ['192.0.2.2']), ['TCP 192.0.2.2:30080 web', 'TCP 192.0.2.3:80 allowed']);
  },
);

t.test(
  'a Service with thousands of ports is served on all of them, but each node uses only a subset of its endpoints',
  async (t) => {
    const endpoints = Array.from({ length: 100 }, (_, i) => ({
      addresses: [`10.0.0.${i + 1}`],
      nodeName: `n${i}`,
      conditions: { ready: i % 2 === 0 },
    }));
    const chosen = (portCount: number, nodeName: string) => {
      const ports = Array.from({ length: portCount }, (_, i) => ({ name: `p${i}`, port: i + 1, protocol: 'TCP' }));
      let isSubset = false;
      const routes = serviceTable({
        services: [service('web', { clusterIP: '10.96.0.1', ports })],
        slices: [slice('web', { endpoints, ports })],
        nodePortAddresses: [],
        node: { name: nodeName, zone: undefined },
        onSubset: () => (isSubset = true),
      });
      t.equal(routes.size, portCount);
      return {
        isSubset,
        addresses: routes.get(`TCP 10.96.0.1:${portCount}`)?.endpoints.map(({ address }) => address) ?? [],
      };
    };
    const all = chosen(200, 'n0');
    t.same([all.isSubset, all.addresses.length], [false, 50], 'up to 20,000 pairs, all ready endpoints are used');
    const [here, there] = [chosen(2000, 'n2'), chosen(2000, 'n4')];
    t.same([here.isSubset, here.addresses.length], [true, 10], 'ready endpoints come first');
    t.equal(here.addresses[0], '10.0.0.3', "the node's own endpoint is among them");
    t.notSame(here.addresses.slice(1).toSorted(), there.addresses.slice(1).toSorted());
  },
);

t.test(
  "serviceTable omits a Service's last external IPs if the Service has too many combinations of port and external IP",
  async (t) => {
    const ports = Array.from({ length: 1000 }, (_, i) => ({ name: `p${i}`, port: i + 1, protocol: 'TCP' }));
    const externalIPs = Array.from({ length: 21 }, (_, i) => `192.0.2.${i + 1}`);
    const routes = table([service('web', { clusterIP: '10.96.0.1', ports, externalIPs })], []);
    t.same([routes.has('TCP 192.0.2.20:1000'), routes.has('TCP 192.0.2.21:1')], [true, false]);
  },
);

t.test(
  'when two LoadBalancer Services share an IP and request the same port, the port goes to the one whose status lists it, even if the other is older',
  async (t) => {
    const listing = (port: number) => ({
      loadBalancer: { ingress: [{ ip: '127.0.0.1', ipMode: 'VIP', ports: [{ port, protocol: 'TCP' }] }] },
    });
    const spec = { type: 'LoadBalancer', ports: [{ port: 80 }, { port: 81 }] };
    const older = { ...service('older', spec), status: listing(81) };
    const owner = { ...service('owner', spec, '2026-02-01T00:00:00Z'), status: listing(80) };
    t.equal(table([older, owner], []).get('TCP 127.0.0.1:80')?.owner, owner);
  },
);

t.test(
  "serviceRuleset drops session affinity for a namespace's Service ports beyond the first 2,000, and reports each affected port once",
  async (t) => {
    const ports = Array.from({ length: 2001 }, (_, i) => ({ name: `p${i}`, port: 1 + i }));
    const sticky = service('sticky', { clusterIP: '10.96.0.7', sessionAffinity: 'ClientIP', ports });
    const routes = table([sticky], [slice('sticky', { endpoints: [{ addresses: ['10.244.0.2'] }], ports })]);
    const dropped: number[] = [];
    const build = () =>
      serviceRuleset(routes, {
        family: 'IPv4',
        clusterRanges: [],
        onAffinityDropped: ({ port }) => dropped.push(port),
      });
    build();
    t.equal(build().filter(({ sets }) => sets.size > 0).length, 2000);
    t.same(dropped, [2001]);
  },
);

t.test(
  "a load balancer admits only the source ranges of the Service's annotation, unless the field is set",
  async (t) => {
    const annotations = { 'service.beta.kubernetes.io/load-balancer-source-ranges': '192.0.2.0/24, 10.0.0.0/8' };
    const rangesWith = (loadBalancerSourceRanges: readonly string[]) => {
      const web = service('web', { type: 'LoadBalancer', ports: [{ port: 80 }], loadBalancerSourceRanges });
      const status = { loadBalancer: { ingress: [{ ip: '127.12.0.1' }] } };
      return table([{ ...web, metadata: { ...web.metadata, annotations }, status }], []).get('TCP 127.12.0.1:80')
        ?.sourceRanges;
    };
    t.strictSame(rangesWith([]), ['192.0.2.0/24', '10.0.0.0/8']);
    t.strictSame(rangesWith(['10.1.0.0/16']), ['10.1.0.0/16']);
  },
);

t.test("a Service that asks for a cloud's internal load balancer is exposed only at loopback addresses", async (t) => {
  const hostsWith = (scheme: string) => {
    const web = service('web', { type: 'LoadBalancer', ports: [{ port: 80, nodePort: 30_080 }] });
    const annotations = { 'service.beta.kubernetes.io/aws-load-balancer-scheme': scheme };
    const status = { loadBalancer: { ingress: [{ ip: '203.0.113.8' }] } };
    const services = [{ ...web, metadata: { ...web.metadata, annotations }, status }];
    return [
      ...serviceTable({ services, slices: [], pods: [], nodePortAddresses: ['127.0.0.1', '203.0.113.7'] }).keys(),
    ].sort();
  };
  t.strictSame(hostsWith('internal'), ['TCP 127.0.0.1:30080']);
  t.strictSame(hostsWith('internet-facing'), ['TCP 127.0.0.1:30080', 'TCP 203.0.113.7:30080', 'TCP 203.0.113.8:80']);
});
