/**
 * Tests that no process of an API server allows a request once another one has acknowledged its revocation. Two servers
 * that share their marks stand for the processes, and the second one's events from the store are held back.
 */
import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { revokedKeyName, revokedNodeKeys } from '@flotilla/api';
import { createManualClock, publicKeyHash, sleep } from '@flotilla/base';
import { testBoundaries } from '@flotilla/base/test/support/boundaries';
import t from 'tap';
import { trackRevocations } from '../../dist/cache/revocations.js';
import { SharedMarks } from '../../dist/processes/shared-marks.js';
import { type Response, restClient, startCluster } from '../support/cluster.ts';
import { cuttable } from '../support/cut.ts';
import { configMap, configMaps, pod, pods } from '../support/objects.ts';

const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const signingKey = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
const [first, second] = [new SharedMarks(), new SharedMarks()];
second.share({ descriptor: first.create(), row: 1 });
let onDecision = (): void => undefined;
const secondMarks = {
  raise: (column: number, value: number) => second.raise(column, value),
  read: (column: number) => (onDecision(), second.read(column)),
};
const group = { size: () => 2, metrics: async () => [] };
const cluster = await startCluster({
  serviceAccounts: { issuers: ['https://issuer.example.com'], keys: [signingKey], signingKey },
  bootstrapTokens: true,
  nodeRevocations: true,
  processes: { ...group, marks: first },
});
const link = await cuttable(cluster.etcd.endpoint);
const lagging = await cluster.another({ etcdServers: [link.endpoint], processes: { ...group, marks: secondMarks } });
const bearer = restClient(lagging.address, cluster.authority.ca, undefined);
t.teardown(async () => {
  bearer.close();
  await cluster.stop();
  await link.close();
  first.close();
});
const admin = cluster.client();
const rbac = '/apis/rbac.authorization.k8s.io/v1/namespaces/default';
const accounts = '/api/v1/namespaces/default/serviceaccounts';
const systemSecrets = '/api/v1/namespaces/kube-system/secrets';

interface Access {
  use(): Promise<Response>;
  revoke(): Promise<Response>;
}

async function grantRole(name: string) {
  const rules = [{ apiGroups: [''], resources: ['pods'], verbs: ['list'] }];
  await admin.create(`${rbac}/roles`, { metadata: { name }, rules });
  const [roleRef, subjects] = [{ kind: 'Role', name }, [{ kind: 'User', name }]];
  await admin.create(`${rbac}/rolebindings`, { metadata: { name }, roleRef, subjects });
  const client = cluster.client(await cluster.authority.client(name, []), lagging);
  return () => client.get(`${pods}?resourceVersion=0`);
}

const useToken = (token: string) => () => bearer.send('/api', { headers: { authorization: `Bearer ${token}` } });

async function issueToken(name: string, spec: object = {}) {
  await admin.create(accounts, { metadata: { name } });
  const { text } = await admin.create(`${accounts}/${name}/token`, { spec });
  return useToken((JSON.parse(text) as { status: { token: string } }).status.token);
}

/** Binds a policy for the pod `name` to a ConfigMap, whose change is the revocation. */
async function restrictByParameter(name: 'validating' | 'mutating', rules: object, binding = {}): Promise<Access> {
  const client = cluster.client(cluster.admin, lagging);
  const [path, metadata] = [`/apis/admissionregistration.k8s.io/v1/${name}admission`, { name }];
  const resourceRules = [
    { apiGroups: [''], apiVersions: ['v1'], operations: ['CREATE'], resources: ['pods'], resourceNames: [name] },
  ];
  const paramKind = { apiVersion: 'v1', kind: 'ConfigMap' };
  const paramRef = { name, namespace: 'default', parameterNotFoundAction: 'Deny' };
  await admin.create(configMaps, configMap(name, { allow: 'yes' }));
  await admin.create(`${path}policies`, {
    metadata,
    spec: { paramKind, matchConstraints: { resourceRules }, ...rules },
  });
  await admin.create(`${path}policybindings`, { metadata, spec: { policyName: name, paramRef, ...binding } });
  return {
    use: () => client.create(`${pods}?dryRun=All`, pod(name)),
    revoke: () => admin.patch(`${configMaps}/${name}`, { data: { allow: 'no' } }),
  };
}

const cases: Readonly<Record<string, () => Promise<Access>>> = {
  'a deleted RoleBinding': async () => ({
    use: await grantRole('ann'),
    revoke: () => admin.remove(`${rbac}/rolebindings/ann`),
  }),
  'a Role that has lost its rule': async () => ({
    use: await grantRole('bob'),
    revoke: () => admin.patch(`${rbac}/roles/bob`, { rules: [] }),
  }),
  'a deleted ServiceAccount': async () => ({
    use: await issueToken('robot'),
    revoke: () => admin.remove(`${accounts}/robot`),
  }),
  "a token's deleted pod": async () => {
    await admin.create(pods, pod('bound'));
    const boundObjectRef = { apiVersion: 'v1', kind: 'Pod', name: 'bound' };
    return { use: await issueToken('default', { boundObjectRef }), revoke: () => admin.remove(`${pods}/bound`) };
  },
  'a deleted bootstrap token': async () => {
    const [name, secret] = ['bootstrap-token-abcdef', '0123456789abcdef'];
    const stringData = { 'token-id': 'abcdef', 'token-secret': secret, 'usage-bootstrap-authentication': 'true' };
    await admin.create(systemSecrets, { metadata: { name }, type: 'bootstrap.kubernetes.io/token', stringData });
    return { use: useToken(`abcdef.${secret}`), revoke: () => admin.remove(`${systemSecrets}/${name}`) };
  },
  "a node's revoked key": async () => {
    const identity = await cluster.authority.client('system:node:n1', ['system:nodes']);
    const data = { [revokedKeyName(publicKeyHash(new X509Certificate(identity.cert).publicKey))]: 'n1' };
    const client = cluster.client(identity, lagging);
    return {
      // The server closes the connections of a revoked key.
      use: () => client.get('/api').catch(() => ({ code: 401 }) as Response),
      revoke: () => admin.create('/api/v1/namespaces/kube-system/configmaps', { metadata: revokedNodeKeys, data }),
    };
  },
  'a new admission policy': async () => {
    const client = cluster.client(cluster.admin, lagging);
    const [path, metadata] = ['/apis/admissionregistration.k8s.io/v1/validatingadmission', { name: 'no-pods' }];
    const resourceRules = [
      {
        apiGroups: [''],
        apiVersions: ['v1'],
        operations: ['CREATE'],
        resources: ['pods'],
        resourceNames: ['unwanted'],
      },
    ];
    const validations = [{ expression: 'false', reason: 'Forbidden' }];
    await admin.create(`${path}policies`, { metadata, spec: { matchConstraints: { resourceRules }, validations } });
    const spec = { policyName: metadata.name, validationActions: ['Deny'] };
    return {
      use: () => client.create(`${pods}?dryRun=All`, pod('unwanted')),
      revoke: () => admin.create(`${path}policybindings`, { metadata, spec }),
    };
  },
  'a changed parameter of a validating policy': () =>
    restrictByParameter(
      'validating',
      { validations: [{ expression: "params.data.allow == 'yes'", reason: 'Forbidden' }] },
      { validationActions: ['Deny'] },
    ),
  'a changed parameter of a mutating policy': () => {
    // The mutation asks for a RuntimeClass that does not exist, which is forbidden.
    const expression = "Object{ spec: Object.spec{ runtimeClassName: 'missing' } }";
    return restrictByParameter('mutating', {
      reinvocationPolicy: 'Never',
      matchConditions: [{ name: 'restricted', expression: "params.data.allow != 'yes'" }],
      mutations: [{ patchType: 'ApplyConfiguration', applyConfiguration: { expression } }],
    });
  },
};

for (const [name, grant] of Object.entries(cases)) {
  t.test(`${name} takes effect in a process that lags behind the store`, async (t) => {
    const access = await grant();
    t.match((await access.use()).code, /^20[01]$/u);
    link.hold();
    t.match((await access.revoke()).code, /^20[01]$/u);
    // The events arrive well after the lagging process has begun to decide.
    onDecision = () => {
      onDecision = () => undefined;
      setTimeout(() => link.mend(), 100);
    };
    t.match((await access.use()).code, /^40[13]$/u);
    link.mend();
  });
}

t.test('a process that stays behind a revocation answers with a timeout that clients retry', async (t) => {
  const use = await grantRole('cyd');
  t.equal((await use()).code, 200);
  link.hold();
  await admin.remove(`${rbac}/rolebindings/cyd`);
  t.match(await use(), { code: 500, headers: { 'retry-after': '1' }, json: { reason: 'ServerTimeout' } });
  link.mend();
});

testBoundaries(t, {
  'the milliseconds that a request waits for a revocation': {
    limit: 2_999,
    async attempt(lagMs) {
      const clock = createManualClock();
      const storeWatch = {
        revision: 1,
        async reached(revision: number, signal: AbortSignal) {
          await sleep(clock, lagMs + 0.5, signal);
          if (!signal.aborted) storeWatch.revision = revision;
          return !signal.aborted;
        },
      };
      const marks = { read: () => 2, raise: () => undefined };
      const revocations = trackRevocations({ marks, storeWatch, caches: {} as never });
      // The wait takes no clock. It starts its timer synchronously, so no other timer is diverted.
      const { setTimeout } = globalThis;
      const divert = (callback: () => void, ms: number) => (clock.after(ms, callback), { unref: () => undefined });
      Object.assign(globalThis, { setTimeout: divert });
      const waiting = revocations.pending('roles', new AbortController().signal);
      Object.assign(globalThis, { setTimeout });
      await Promise.all([waiting, clock.advance(lagMs + 1)]);
    },
    refusal: /could not be completed at this time/u,
  },
});
