/**
 * Tests that the API server records the use of legacy service account tokens, which are stored in Secrets. The
 * controller that cleans up unused legacy tokens relies on these records.
 */
import { generateKeyPairSync } from 'node:crypto';
import { systemClock } from '@flotilla/base';
import { readSigningKey } from '@flotilla/base/token-signing';
import t from 'tap';
import { restClient, startCluster } from '../support/cluster.ts';

const dayMs = 86_400_000;
/**
 * Offset of the API server's clock from real time, in milliseconds. The clock starts at noon so that no test crosses
 * midnight, and in the past so that no certificate expires.
 */
let aheadMs = Date.parse('2020-01-01T12:00:00Z') - Date.now();
let skippedMs = 0;
const clock = {
  ...systemClock,
  wallMs: () => systemClock.wallMs() + aheadMs,
  monotonicMs: () => systemClock.monotonicMs() + skippedMs,
};
const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const signingKey = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
const serviceAccounts = { issuers: ['https://issuer.example.com'], keys: [signingKey], signingKey } as const;
const cluster = await startCluster({ serviceAccounts, clock });
t.teardown(() => cluster.stop());
const admin = cluster.client();
const bearer = restClient(cluster.server.address, cluster.authority.ca, undefined);
t.teardown(() => bearer.close());

const secrets = '/api/v1/namespaces/default/secrets';
const lastUsed = 'kubernetes.io/legacy-token-last-used';
const robot = await admin.create('/api/v1/namespaces/default/serviceaccounts', { metadata: { name: 'robot' } });

async function tokenIn(name: string, labels: object = {}): Promise<string> {
  const token = await readSigningKey(signingKey).sign({
    iss: 'kubernetes/serviceaccount',
    sub: 'system:serviceaccount:default:robot',
    'kubernetes.io/serviceaccount/namespace': 'default',
    'kubernetes.io/serviceaccount/secret.name': name,
    'kubernetes.io/serviceaccount/service-account.name': 'robot',
    'kubernetes.io/serviceaccount/service-account.uid': robot.json.metadata.uid,
  });
  const metadata = { name, labels, annotations: { 'kubernetes.io/service-account.name': 'robot' } };
  await admin.create(secrets, { metadata, type: 'kubernetes.io/service-account-token', stringData: { token } });
  return token;
}

async function use(token: string): Promise<number> {
  return (await bearer.send('/api', { headers: { authorization: `Bearer ${token}` } })).code;
}

t.test(
  'the API server keeps the start date of legacy token tracking in a ConfigMap, and rewrites the ConfigMap after corruption or deletion',
  async (t) => {
    const path = '/api/v1/namespaces/kube-system/configmaps';
    const name = 'kube-apiserver-legacy-service-account-token-tracking';
    const watch = admin.watch(`${path}?watch=true&fieldSelector=metadata.name=${name}`);
    t.teardown(() => watch.stop());
    const next = async (): Promise<unknown> => (await watch.next()).object.data['since'];
    t.equal(await next(), '2020-01-01');
    aheadMs -= dayMs;
    t.teardown(() => void (aheadMs += dayMs));
    await admin.patch(`${path}/${name}`, { data: { since: 'long ago' } });
    t.same([await next(), await next()], ['long ago', '2019-12-31']);
    await admin.remove(`${path}/${name}`);
    t.match([await watch.next(), await watch.next()], [{ type: 'DELETED' }, { type: 'ADDED' }]);
  },
);

t.test(
  "the API server updates a legacy token's last-used label at most once a day, even if the token is marked invalid",
  async (t) => {
    const daily = await tokenIn('daily');
    const early = await tokenIn('early', { [lastUsed]: '2020-01-02' });
    const invalid = await tokenIn('invalid', { 'kubernetes.io/legacy-token-invalid-since': '2019-01-01' });
    const { resourceVersion } = (await admin.get(secrets)).json.metadata;
    const watch = admin.watch(`${secrets}?watch=true&resourceVersion=${resourceVersion}`);
    t.teardown(() => watch.stop());
    const written = (name: string, day: string) => ({ object: { metadata: { name, labels: { [lastUsed]: day } } } });

    t.equal(await use(daily), 200);
    t.match(await watch.next(), written('daily', '2020-01-01'));
    skippedMs += 3_600_000;
    t.same([await use(daily), await use(early), await use(invalid)], [200, 200, 401]);
    t.match(await watch.next(), written('invalid', '2020-01-01'), 'the two other uses wrote nothing');
    aheadMs += dayMs;
    t.equal(await use(daily), 200);
    t.match(await watch.next(), written('daily', '2020-01-02'));
  },
);
