/** Tests that the processes of one API server enforce one policy, and that none depends on another for its audit log. */
import { chmodSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { configMaps, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { temporaryDirectory } from '@flotilla/oci/test/support/image-bench';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { configMap, startControlPlane } from './api-processes.ts';

const directory = temporaryDirectory(t);
// The cluster runs as another user if this test runs as root.
chmodSync(directory, 0o777);
const pathOf = (name: string): string => join(directory, name);
const write = (name: string, content: object): void => writeFileSync(pathOf(name), JSON.stringify(content));

function forbidName(name: string): void {
  const apiVersion = 'admissionregistration.k8s.io/v1';
  const metadata = { name: 'names.static.k8s.io' };
  const resourceRules = [{ apiGroups: [''], apiVersions: ['v1'], operations: ['CREATE'], resources: ['configmaps'] }];
  const policy = {
    matchConstraints: { resourceRules },
    validations: [{ expression: `object.metadata.name != '${name}'` }],
  };
  const binding = { policyName: metadata.name, validationActions: ['Deny'] };
  const items = [
    { apiVersion, kind: 'ValidatingAdmissionPolicy', metadata, spec: policy },
    { apiVersion, kind: 'ValidatingAdmissionPolicyBinding', metadata, spec: binding },
  ];
  write('manifests/all.json', { apiVersion: 'v1', kind: 'List', items });
}

const security = { apiVersion: 'pod-security.admission.config.k8s.io/v1', kind: 'PodSecurityConfiguration' };
const apiVersion = 'apiserver.config.k8s.io/v1';
const statics = { apiVersion, kind: 'ValidatingAdmissionPolicyConfiguration', staticManifestsDir: pathOf('manifests') };
const plugins = [
  { name: 'PodSecurity', path: 'security.json' },
  { name: 'ValidatingAdmissionPolicy', configuration: statics },
];
mkdirSync(pathOf('manifests'));
forbidName('first');
write('security.json', { ...security, defaults: { enforce: 'baseline' } });
write('admission.json', { apiVersion, kind: 'AdmissionConfiguration', plugins });
write('audit.json', {
  apiVersion: 'audit.k8s.io/v1',
  kind: 'Policy',
  rules: [{ level: 'Metadata', verbs: ['create'] }],
});
const apiServerFlags = [
  '--processes=2',
  `--admission-control-config-file=${pathOf('admission.json')}`,
  `--audit-policy-file=${pathOf('audit.json')}`,
  `--audit-log-path=${pathOf('audit.log')}`,
];
const { cluster, connect, workers } = await startControlPlane(t, { processes: 'separate', apiServerFlags });
const server = `https://${cluster.running().apiServers[0]?.endpoint}`;

/** Returns a client of each process. */
async function connectToBoth(): Promise<readonly ApiClient[]> {
  const clients = new Map<unknown, ApiClient>();
  await until('both processes serve', async () => {
    const client = connect({ transport: 'grpc', server });
    return clients.set(await client.transport.identify?.({}), client).size === 2;
  });
  return [...clients.values()];
}

const isRefused = (write: Promise<unknown>): Promise<boolean> =>
  write.then(
    () => false,
    () => true,
  );
const refuses = (client: ApiClient, name: string) =>
  isRefused(client.resource(configMaps).create(configMap(name), { dryRun: true }));

t.test('a new worker enforces what the primary has read, whatever the files say now', async (t) => {
  const before = await connectToBoth();
  forbidName('second');
  for (const client of before) await until('the edit of the manifests applies', () => refuses(client, 'second'));
  writeFileSync(pathOf('manifests/all.json'), 'not: [valid');
  write('security.json', { ...security, defaults: { enforce: 'privileged' } });
  rmSync(pathOf('audit.json'));
  const [victim = NaN] = workers();
  process.kill(victim, 'SIGKILL');
  await until('the worker is replaced', () => workers().some((pid) => pid !== victim));

  const spec = { containers: [{ name: 'c', image: 'x', securityContext: { privileged: true } }] };
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { namespace: 'default', name: 'p' }, spec } as const;
  for (const client of await connectToBoth()) {
    await t.rejects(client.resource(pods).create(pod, { dryRun: true }), /violates PodSecurity "baseline/u);
    t.same([await refuses(client, 'first'), await refuses(client, 'second')], [false, true]);
  }
  t.match(
    (await cluster.kubectl('get', '--raw', '/metrics')).stdout,
    /^apiserver_audit_error_total\{plugin="log"\} 1$/mu,
  );
});

t.test('a worker writes its audit events while the primary hangs', async (t) => {
  const clients = await connectToBoth();
  const primary = cluster.pidOf('apiserver-1');
  process.kill(primary, 'SIGSTOP');
  const writes = clients.map((client, index) => client.resource(configMaps).create(configMap(`audited-${index}`)));
  try {
    const { metadata } = await Promise.race(writes);
    await until('the event is in the log', () => readFileSync(pathOf('audit.log'), 'utf8').includes(metadata.name));
  } finally {
    process.kill(primary, 'SIGCONT');
  }
  await t.resolves(Promise.all(writes));
});
