/** Tests the allocation of Service cluster IPs in a dual-stack (IPv4 and IPv6) cluster. */
import t from 'tap';
import type { Service, ServiceSpec } from '@flotilla/api';
import { type Response, startCluster } from '../support/cluster.ts';
import { service, services } from '../support/objects.ts';

const cluster = await startCluster({ serviceClusterIpRange: '127.96.0.0/24,fd00:10:96::/112' });
t.teardown(() => cluster.stop());
const client = cluster.client();
/** Parses a response as a Service and returns its spec. */
const specOf = ({ text }: Response): ServiceSpec => (JSON.parse(text) as Service).spec;
const addressesOf = (response: Response): readonly string[] => specOf(response).clusterIPs ?? [];
const [four, six] = [/^127\.96\.0\.\d+$/u, /^fd00:10:96::[\da-f]+$/u];

t.test(
  "a Service gets cluster IPs of the requested IP families in order, and defaults to the cluster's primary family",
  async (t) => {
    const cases = [
      [{}, [four], ['IPv4'], 'SingleStack'],
      [{ ipFamilyPolicy: 'PreferDualStack' }, [four, six], ['IPv4', 'IPv6'], 'PreferDualStack'],
      [{ ipFamilyPolicy: 'RequireDualStack', ipFamilies: ['IPv6'] }, [six, four], ['IPv6', 'IPv4'], 'RequireDualStack'],
      [{ ipFamilies: ['IPv6'] }, [six], ['IPv6'], 'SingleStack'],
      [{ clusterIP: 'fd00:10:96::7' }, [/^fd00:10:96::7$/u], ['IPv6'], 'SingleStack'],
      [{ clusterIP: 'None' }, [/^None$/u], ['IPv4'], 'SingleStack'],
      [{ clusterIP: 'None', selector: {} }, [/^None$/u], ['IPv4', 'IPv6'], 'RequireDualStack'],
    ] as const;
    for (const [index, [spec, clusterIPs, ipFamilies, ipFamilyPolicy]] of cases.entries()) {
      const made = await client.create(services, service(`s${index}`, { selector: { app: 'web' }, ...spec }));
      t.equal(made.code, 201, made.text);
      t.match(specOf(made), { clusterIPs: [...clusterIPs], ipFamilies: [...ipFamilies], ipFamilyPolicy });
      t.equal(addressesOf(made).length, clusterIPs.length);
      t.equal(specOf(made).clusterIP, addressesOf(made)[0]);
    }
  },
);

t.test('an allocated IPv6 cluster IP cannot be allocated again under another spelling', async (t) => {
  t.equal((await client.create(services, service('short', { clusterIP: 'fd00:10:96::a' }))).code, 201);
  const long = await client.create(services, service('long', { clusterIP: 'FD00:10:96:0::000A' }));
  t.match(long.text, 'provided IP is already allocated');
});

t.test("changing a Service's ipFamilyPolicy allocates or releases its secondary cluster IP", async (t) => {
  const url = `${services}/change`;
  const address = `/apis/networking.k8s.io/v1/ipaddresses`;
  const made = await client.create(services, service('change'));
  const grown = await client.patch(url, { spec: { ipFamilyPolicy: 'RequireDualStack' } });
  const [first, second] = addressesOf(grown);
  t.equal(first, made.json.spec.clusterIP);
  t.match((await client.get(`${address}/${second}`)).json, {
    metadata: { labels: { 'ipaddress.kubernetes.io/ip-family': 'IPv6' } },
    spec: { parentRef: { name: 'change' } },
  });
  // An update from an old client that knows only `clusterIP` does not remove the secondary address.
  const { metadata } = grown.json;
  const replaced = await client.send(url, {
    method: 'PUT',
    body: { ...service('change', { clusterIP: first }), metadata },
  });
  t.strictSame(addressesOf(replaced), [first, second], replaced.text);
  const kept = await client.patch(url, { spec: { clusterIPs: [first] } });
  t.match(kept.json.message, "must be 'SingleStack' to release the secondary cluster IP");
  const moved = await client.patch(url, { spec: { clusterIPs: [first, 'fd00:10:96::77'] } });
  t.match(moved.json.message, 'may not change once set');
  const shrunk = await client.patch(url, { spec: { ipFamilyPolicy: 'SingleStack' } });
  t.strictSame(addressesOf(shrunk), [first]);
  t.strictSame(specOf(shrunk).ipFamilies, ['IPv4']);
  t.equal((await client.get(`${address}/${second}`)).code, 404);
});

t.test(
  'a Service with contradictory IP family settings is rejected with the same messages as in Kubernetes',
  async (t) => {
    const cases = [
      [
        { ipFamilies: ['IPv4', 'IPv6'], ipFamilyPolicy: 'SingleStack' },
        "must be 'RequireDualStack' or 'PreferDualStack' when multiple IP families are specified",
      ],
      [{ clusterIP: 'fd00:10:96::8', ipFamilies: ['IPv4'] }, 'expected an IPv4 value as indicated by `ipFamilies[0]`'],
      [
        { clusterIP: '127.96.0.8', clusterIPs: ['127.96.0.8', '127.96.0.9'], ipFamilyPolicy: 'RequireDualStack' },
        'may specify no more than one IP for each IP family',
      ],
    ] as const;
    for (const [spec, message] of cases) {
      const { code, json } = await client.create(services, service('odd', spec));
      t.equal(code, 422);
      t.match(json.message, message);
    }
  },
);

t.test(
  'a dual-stack Service keeps both cluster IPs when it is updated through a single-stack API server',
  async (t) => {
    const made = await client.create(services, service('stays', { ipFamilyPolicy: 'PreferDualStack' }));
    const single = await cluster.another({ serviceClusterIpRange: '127.96.0.0/24' });
    const labelled = await cluster
      .client(cluster.admin, single)
      .patch(`${services}/stays`, { metadata: { labels: { app: 'web' } } });
    t.equal(labelled.code, 200, labelled.text);
    t.strictSame(addressesOf(labelled), addressesOf(made));
    t.equal(addressesOf(made).length, 2);
  },
);

t.test('an IPv4-only cluster rejects a Service that requires IPv6 or dual-stack', async (t) => {
  const single = await startCluster({ serviceClusterIpRange: '127.96.0.0/24' });
  t.teardown(() => single.stop());
  const refused = async (spec: Readonly<Record<string, unknown>>): Promise<string> =>
    (await single.client().create(services, service('odd', spec))).json.message;
  t.match(
    await refused({ ipFamilies: ['IPv6'] }),
    'spec.ipFamilies[0]: Invalid value: "IPv6": not configured on this cluster',
  );
  t.match(
    await refused({ ipFamilyPolicy: 'RequireDualStack' }),
    'this cluster is not configured for dual-stack services',
  );
  const preferring = await single.client().create(services, service('both', { ipFamilyPolicy: 'PreferDualStack' }));
  t.match(specOf(preferring), { ipFamilies: ['IPv4'], ipFamilyPolicy: 'PreferDualStack' });
});
