/** Scenarios for the pod network, Services, DNS and the API server's proxies. */
import type { Endpoints, EndpointSlice, Service } from '@flotilla/api';
import { askHttp, askUdp, startAgent, startClient } from './agent.ts';
import { type Scenarios, type Session, container } from './session.ts';

const ports = [{ name: 'http', port: 8080 }];

function createService(s: Session, name: string, spec: object = {}): Promise<Service> {
  return s.create('services', name, { spec: { selector: { app: 'web' }, ports, ...spec } });
}

/** Starts `web-0` and `web-1`, on different nodes if there are two, and a client. Returns the servers' addresses. */
async function startPair(s: Session): Promise<readonly string[]> {
  const servers = s.cluster.nodes.map(({ name }, index) => startAgent(s, `web-${index}`, {}, { nodeName: name }));
  return (await Promise.all([Promise.all(servers), startClient(s)]))[0];
}

const distinctAnswers = (host: string, port = 8080): string =>
  `for i in $(seq 20); do timeout 5 wget -qO- ${host}:${port} || break; echo; done | sort -u`;
const dig = (query: string): string => `dig +short +search ${query}; dig +short +search +tcp ${query}`;
const resolves = (s: Session, query: string, answer = '?'): Promise<void> =>
  s.prints('client', dig(query), new RegExp(`^${answer} ${answer}$`, 'u'));

const verifyToken = `
  const token = fs.readFileSync("token", "utf8"), [header, claims, signature] = token.split(".");
  const parse = (part) => JSON.parse(Buffer.from(part, "base64url"));
  const get = async (url) => (await fetch(url, { headers: { authorization: "Bearer " + token } })).json();
  get(parse(claims).iss + "/.well-known/openid-configuration").then(({ jwks_uri }) => get(jwks_uri)).then(({ keys }) => {
    const key = { key: keys.find(({ kid }) => kid === parse(header).kid), format: "jwk", dsaEncoding: "ieee-p1363" };
    const signed = Buffer.from(header + "." + claims);
    console.log(require("crypto").verify("sha256", signed, key, Buffer.from(signature, "base64url")), parse(claims).sub);
  });`;

export const networkScenarios: Scenarios = {
  async 'pods and nodes reach the pods of every node over HTTP and UDP'(s) {
    await startClient(s, 'host', {}, { hostNetwork: true });
    for (const [index, address] of (await startPair(s)).entries()) {
      for (const from of ['client', 'host'])
        await s.prints(from, `${askHttp(address)}; ${askUdp(address)}`, `web-${index}:8080 web-${index}:udp`);
    }
  },

  async "a Service's Endpoints, EndpointSlices and traffic follow its pods, and end with the Service"(s) {
    const listAddresses = async () => [
      (await s.list<Endpoints>('endpoints')).map(
        ({ subsets }) => subsets?.[0]?.addresses?.map(({ ip }) => ip).sort() ?? [],
      ),
      (await s.list<EndpointSlice>('endpointslices')).map(({ endpoints }) =>
        (endpoints ?? []).flatMap((one) => one.addresses).sort(),
      ),
    ];
    const lists = (...addresses: readonly (readonly string[])[]) =>
      s.sees('the endpoints', listAddresses, [addresses, addresses]);
    await createService(s, 'web');
    await lists([]);
    const addresses = await startPair(s);
    await lists(addresses.toSorted());
    await s.prints('client', distinctAnswers('web'), 'web-0:8080 web-1:8080');
    await s.delete('pods/web-0');
    await lists(addresses.slice(1));
    await s.prints('client', distinctAnswers('web'), 'web-1:8080');
    await s.delete('services/web');
    await lists();
  },

  async 'a Service routes each named port to the pods that have it, and one port number for both TCP and UDP'(s) {
    const udp = { name: 'udp', port: 80, protocol: 'UDP', targetPort: 8080 };
    await createService(s, 'web', {
      ports: [udp, ...[0, 1].map((n) => ({ name: `p${n}`, port: 80 + n, targetPort: `p${n}` }))],
    });
    await Promise.all([
      startClient(s),
      ...[0, 1].map((n) => startAgent(s, `web-${n}`, { ports: [{ name: `p${n}`, containerPort: 8080 + n }] })),
    ]);
    const script = `${askHttp('web', 80)}; ${askHttp('web', 81)}; ${askUdp('web', 80)}`;
    await s.prints('client', script, /^web-0:8080 web-1:8081 web-\d:udp$/u);
    await s.update<Service>('services/web', ({ spec }) => ({ spec: { ...spec, ports: [udp] } }));
    await s.prints('client', script, /^web-\d:udp$/u);
  },

  async 'a Service combines the ports and addresses of several handwritten EndpointSlices'(s) {
    const [first, second] = await startPair(s);
    const routes = [
      [first, 8080],
      [first, 8081],
      [second, 8080],
    ] as const;
    await createService(s, 'web', { selector: {}, ports: routes.map((_, n) => ({ name: `p${n}`, port: 80 + n })) });
    const metadata = { labels: { 'kubernetes.io/service-name': 'web' } };
    for (const [n, [address, port]] of routes.entries()) {
      const endpoints = [{ addresses: [address], conditions: { ready: true } }];
      await s.create('endpointslices', `p${n}`, {
        metadata,
        addressType: 'IPv4',
        endpoints,
        ports: [{ name: `p${n}`, port }],
      });
    }
    await s.prints(
      'client',
      routes.map((_, n) => askHttp('web', 80 + n)).join(';'),
      'web-0:8080 web-0:8081 web-1:8080',
    );
  },

  async 'session affinity can be switched on and off, for a cluster IP and a node port'(s) {
    await startPair(s);
    const { spec } = await createService(s, 'web', { type: 'NodePort', sessionAffinity: 'ClientIP' });
    for (const sessionAffinity of ['ClientIP', 'None', 'ClientIP']) {
      await s.patch('services/web', { spec: { sessionAffinity } });
      for (const script of [
        distinctAnswers('web'),
        distinctAnswers(s.cluster.nodes[0].address, spec.ports?.[0]?.nodePort),
      ])
        await s.prints('client', script, sessionAffinity === 'None' ? 'web-0:8080 web-1:8080' : /^web-\d:8080$/u);
    }
  },

  async 'DNS and traffic follow a Service that changes between ExternalName, ClusterIP and NodePort'(s) {
    await Promise.all([startClient(s), startAgent(s, 'web')]);
    await createService(s, 'web', { type: 'ExternalName', externalName: 'first.example.com' });
    await resolves(s, 'web CNAME', 'first.example.com.');
    for (const type of ['ClusterIP', 'NodePort']) {
      const { spec } = await s.patch<Service>('services/web', { spec: { type, externalName: null } });
      await resolves(s, 'web A', spec.clusterIP);
      await s.prints('client', askHttp('web'), 'web:8080');
      for (const { address } of type === 'NodePort' ? s.cluster.nodes : [])
        await s.prints('client', askHttp(address, spec.ports?.[0]?.nodePort), 'web:8080');
      const externalName = `${type.toLowerCase()}.example.com`;
      await s.patch('services/web', { spec: { type: 'ExternalName', externalName } });
      await resolves(s, 'web CNAME', `${externalName}.`);
    }
  },

  async "DNS has records for the API, for Services and for pods' hostnames, also under partial names"(s) {
    const domain = `${s.namespace}.svc.cluster.local`;
    const selector = { app: 'client' };
    const { spec } = await createService(s, 'web', { selector });
    await createService(s, 'all', { selector, clusterIP: 'None' });
    const { status } = await startClient(s, 'client', {}, { hostname: 'me', subdomain: 'all' });
    const api = await s.get<Service>('/api/v1/namespaces/default/services/kubernetes');
    await resolves(s, 'kubernetes.default.svc.cluster.local', api.spec.clusterIP);
    for (const suffix of ['', `.${s.namespace}`, `.${s.namespace}.svc`, `.${domain}`]) {
      await resolves(s, `web${suffix}`, spec.clusterIP);
      await resolves(s, `all${suffix}`, status?.podIP);
    }
    await resolves(s, `me.all.${domain}`, status?.podIP);
    await resolves(s, '_http._tcp.web SRV', `\\d+ \\d+ 8080 web.${domain}.`);
    await resolves(s, '_http._tcp.all SRV', `\\d+ \\d+ 8080 me.all.${domain}.`);
    await resolves(s, `-x ${spec.clusterIP}`, `web.${domain}.`);
    await s.prints('client', 'tail -1 /etc/hosts', `${status?.podIP} me.all.${domain} me`);
  },

  async 'a pod with dnsPolicy None gets only the name servers and search domains of its dnsConfig'(s) {
    await s.startPod(
      'own',
      {},
      { dnsPolicy: 'None', dnsConfig: { nameservers: ['192.0.2.99'], searches: ['own.test'] } },
    );
    await s.prints('own', 'sort /etc/resolv.conf', 'nameserver 192.0.2.99 search own.test');
  },

  async "the kubelet manages /etc/hosts, except on the host's network or if a container mounts that file"(s) {
    const mounting = container('own', { volumeMounts: [{ name: 'hosts', mountPath: '/etc/hosts' }] });
    const volumes = [{ name: 'hosts', hostPath: { path: '/etc/hosts' } }];
    const { spec } = await s.startPod('plain', {}, { containers: [container('main'), mounting], volumes });
    // Each machine has its own name in the file, so both pods must run on the same one.
    await s.startPod('host', {}, { hostNetwork: true, nodeName: spec.nodeName });
    await s.prints('plain', 'head -1 /etc/hosts', '# Kubernetes-managed hosts file.');
    await s.prints('plain/own', 'cat /etc/hosts', await s.exec('host', 'tail +2 /etc/hosts'));
    await s.prints('host', 'head -1 /etc/hosts', '# Kubernetes-managed hosts file (host network).');
  },

  async 'pods share a hostPort if their hostIPs or protocols differ, but not with a pod on 0.0.0.0'(s) {
    const [{ name, address }] = s.cluster.nodes;
    const spec = { nodeSelector: { 'kubernetes.io/hostname': name } };
    const on = (hostIP: string, protocol = 'TCP') => ({
      ports: [{ containerPort: 8080, hostPort: 24_321, hostIP, protocol }],
    });
    await Promise.all([
      startAgent(s, 'one', on('127.0.0.1'), spec),
      startAgent(s, 'two', on(address), spec),
      startAgent(s, 'three', on(address, 'UDP'), spec),
      startClient(s, 'client', {}, { ...spec, hostNetwork: true }),
    ]);
    const script = [
      askHttp(`--interface ${address} 127.0.0.1`, 24_321),
      askHttp(address, 24_321),
      askUdp(address, 24_321),
    ];
    await s.prints('client', script.join(';'), 'one:8080 two:8080 three:udp');
    await s.createPod('four', on('0.0.0.0'), spec);
    await s.has('pods/four', { status: { conditions: /didn't have free ports/u } });
  },

  async 'the pod and Service proxies forward every method, redirect to a final slash and rewrite links'(s, t) {
    await startAgent(s, 'web', { ports: [{ containerPort: 8080 }] });
    await createService(s, 'web');
    await s.serves('pods/web:8081/proxy/', 'web:8081');
    for (const name of ['pods/web', 'pods/http:web:8080', 'services/web:http', 'services/http:web:8080']) {
      const proxy = s.path(`${name}/proxy`);
      await s.serves(`${proxy}/page`, `<a href="${proxy}/next">next</a>`);
      for (const method of ['GET', 'HEAD', 'OPTIONS', 'POST', 'PUT', 'PATCH', 'DELETE']) {
        const forwarded = { code: 200, headers: { method } };
        t.has(await s.send(method, `${proxy}/a/b`), forwarded);
        t.has(
          await s.send(method, `${proxy}?a`),
          ['GET', 'HEAD'].includes(method) ? { code: 301, headers: { location: `${proxy}/?a` } } : forwarded,
        );
      }
    }
  },

  async 'a pod verifies its mounted ServiceAccount token by OIDC discovery'(s) {
    await startClient(s);
    const script = `cd /var/run/secrets/kubernetes.io/serviceaccount; NODE_EXTRA_CA_CERTS=ca.crt /node -e '${verifyToken}'; cat namespace`;
    await s.prints('client', script, `true system:serviceaccount:${s.namespace}:default ${s.namespace}`);
  },
};
